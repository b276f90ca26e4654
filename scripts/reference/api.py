"""Lists the routes and the cluster settings of the served OpenAPI document."""

import json
import re

from .cluster import Cluster
from .markdown import table

METHODS = ["get", "post", "put", "patch", "delete"]
RULE_CITATION = re.compile(r"\s\(S\d+(, S\d+)*\)")


def routes(cluster: Cluster) -> str:
    """crates/server/tests/integration/auth/roles.rs reads the first two columns."""
    rows = []
    paths = json.loads(cluster.get("/openapi.json"))["paths"]
    for path, operations in sorted(paths.items()):
        for method in sorted(operations, key=METHODS.index):
            operation = operations[method]
            request = f"`{method.upper()} {path}`"
            rows.append([request, operation["x-role"], operation["summary"]])
    return table(["Request", "Role", "Purpose"], rows)


def settings(cluster: Cluster) -> str:
    """The defaults are the values of a new cluster."""
    document = json.loads(cluster.get("/openapi.json"))
    rows = []
    for path, operations in sorted(document["paths"].items()):
        # The value of /auth follows the nodes' options, so it has no default.
        if not path.startswith("/v1/settings") or path == "/v1/settings/auth":
            continue
        body = operations["put"]["requestBody"]["content"]["application/json"]
        schema = document["components"]["schemas"][body["schema"]["$ref"].split("/")[-1]]
        defaults = json.loads(cluster.get(f"{path}?consistency=stale"))
        for name, field in sorted(schema["properties"].items()):
            if name == "revision":
                continue
            meaning = RULE_CITATION.sub("", field["description"])
            rows.append([f"`{name}`", f"`{json.dumps(defaults[name])}`", meaning])
    return table(["Setting", "Default", "Meaning"], rows)
