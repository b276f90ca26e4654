from fermata_client import Fermata

job = Fermata().submit(
    params={"account": 42},
    limits=[
        {"type": "job", "cap_key": "salesforce", "amount": 5, "rate": 100, "window": 60},
        {"type": "queue", "amount": 1000},
    ],
)
print(job.wait(timeout=60).result)  # succeeded
