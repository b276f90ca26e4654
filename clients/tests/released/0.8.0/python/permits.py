from fermata_client import Fermata

exports = Fermata().quota("exports", max=5, rate=["100/1m", "rows=50k/1h"])

with exports.permit(cost={"rows": 1200}, tenant="acme", timeout=60) as permit:
    permit.settle(rows=900)  # the actual cost, once you know it


@exports  # each call waits for a permit
def export(account):
    print("exporting", account)


export(42)
exports.take(cost={"rows": 10})
