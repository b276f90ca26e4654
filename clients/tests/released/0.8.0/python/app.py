from openai import OpenAI

from fermata_client import Fermata

PRICES = {"gpt-4o": {"input": 2.5, "output": 10}}  # dollars per million tokens

fermata = Fermata()
llm = fermata.quota("llm", max=20, rate=["tokens=90k/1m", "500usd/month"])


def openai_client(transport=None):  # tests pass a fake transport
    return OpenAI(http_client=llm.http_client("openai", prices=PRICES, timeout=60, inner=transport))


def ask(client, question):
    messages = [{"role": "user", "content": question}]
    reply = client.chat.completions.create(model="gpt-4o", messages=messages)
    return reply.choices[0].message.content


if __name__ == "__main__":
    print(ask(openai_client(), "Say hello"))
