from fermata_client import Fermata

job = Fermata().submit(quota="exports", params={"account": 42})
print(job.wait(timeout=60).result)  # succeeded
