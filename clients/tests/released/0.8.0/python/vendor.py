from fermata_client import Fermata, Preset

search = Preset(
    estimate=lambda request: {"credits": len(request.json()["queries"])},
    refusal=lambda response: 60 if response.status == 420 else None,
    usage=lambda cost, data: {"credits": data["credits_used"]} if "credits_used" in data else None,
)
client = Fermata().quota("search").http_client(search)
