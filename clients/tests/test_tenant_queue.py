"""The clients tell a tenant's full queue from the quota's by the problem's `field`."""

import uuid


def test_batch_item_names_the_tenant_as_the_cause(cluster):
    name = uuid.uuid4().hex
    cluster.api("PUT", f"/v1/quotas/{name}", {"max": 1, "per_tenant": {"queue": 1}})
    launch = {"quota": name, "tenant": "a", "executor": "caller", "lease_s": 600}
    requests = [{"path": "/v1/jobs", "body": {**launch, "id": f"{name}-{n}"}} for n in range(3)]
    problem = cluster.api("POST", "/v1/batch", {"requests": requests})["responses"][-1]["body"]
    assert (problem["code"], problem["field"]) == ("queue_full", "tenant")
