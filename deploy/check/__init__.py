"""Checks the deployment files. Run it as scripts/check-deploy."""
