"""Communication between nodes: messages, requests with a deadline and streamed responses, in memory or over NATS.

`message`, `on_message` and `Messages` are for typed messages and durable events. The `Messenger` sends bytes:

async def greet(call: Call) -> bytes:
    return b"hello " + call.data

await messenger.serve("greet", greet)
reply = await messenger.request("greet", b"ada", timeout_s=1)
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
