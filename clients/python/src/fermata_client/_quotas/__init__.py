"""Permits, takes and budgets."""
