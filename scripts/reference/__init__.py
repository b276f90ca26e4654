"""The generators behind scripts/check-reference."""
