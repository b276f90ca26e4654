"""The benchmark behind `scripts/bench/everyday`."""
