"""The client tells a tenant's full queue from the quota's by the node's words."""

import re
import uuid

from harness.installed import CLIENTS


def test_node_names_the_tenant_limit_as_the_client_expects(cluster):
    source = (CLIENTS / "python/src/fermata_client/_cluster.py").read_text(encoding="utf-8")
    (words,) = re.findall(r'^TENANT_FULL = "(.*)"$', source, re.MULTILINE)
    name = uuid.uuid4().hex
    cluster.api("PUT", f"/v1/quotas/{name}", {"max": 1, "per_tenant": {"queue": 1}})
    launch = {"quota": name, "tenant": "a", "executor": "caller", "lease_s": 600}
    requests = [{"path": "/v1/jobs", "body": {**launch, "id": f"{name}-{n}"}} for n in range(3)]
    problem = cluster.api("POST", "/v1/batch", {"requests": requests})["responses"][-1]["body"]
    assert problem["code"] == "queue_full" and words in problem["detail"]
