"""The monthly rates that tests compare with the stand-in's bill."""

import time
from typing import Any

from .cluster import Cluster

UNITS = ["tokens", "microusd"]


def monthly_rates() -> list[Any]:
    """Rates that never run out, in a time zone whose month cannot end during a test."""
    zone = "UTC" if time.gmtime().tm_hour < 23 else "Asia/Tokyo"
    return [{"unit": unit, "count": 10**10, "period": "month", "time_zone": zone} for unit in UNITS]


def monthly_use(cluster: Cluster, quota: str) -> dict[str, int]:
    """Waits until every call is settled. The monthly rates must be the quota's last."""
    cluster.wait_for_usage(quota, running=0, queued=0)
    rates = cluster.usage(quota)["rates"][-len(UNITS) :]
    return {rate["unit"]: rate["used"] for rate in rates}
