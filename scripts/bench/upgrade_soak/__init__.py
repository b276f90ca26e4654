"""The soak test behind `scripts/bench/soak --upgrade`."""
