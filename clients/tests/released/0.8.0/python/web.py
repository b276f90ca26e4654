import math

from flask import Flask

from fermata_client import Fermata, Unavailable

app = Flask(__name__)
api = Fermata(unavailable_timeout=3).quota("api")


@app.get("/customers/<customer>/report")
def report(customer: str):
    take = api.try_take(tenant=customer)
    if not take:
        return {"error": "too many requests"}, 429, {"Retry-After": math.ceil(take.retry_after or 1)}
    return {"customer": customer}


@app.errorhandler(Unavailable)
def unavailable(error: Unavailable):
    return {"error": "try again later"}, 503
