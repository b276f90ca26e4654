import os

import httpx2
from celery import Celery

from fermata_client import Fermata, QuotaTimeout, Unavailable

app = Celery("tasks")  # reads CELERY_BROKER_URL
crm = Fermata().quota("crm")


@app.task(autoretry_for=(QuotaTimeout, Unavailable), retry_backoff=True, max_retries=None)
def sync_account(account: int) -> None:
    with crm.permit(timeout=30):
        httpx2.post(f"{os.environ['CRM_URL']}/accounts/{account}/sync").raise_for_status()
