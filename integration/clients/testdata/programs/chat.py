"""A chat of Django Channels: what one says in a room comes to all who are in it, once, through the layer of channels_redis."""
import asyncio
import json
import os

import channels.layers
from asgiref.testing import ApplicationCommunicator
from channels.exceptions import ChannelFull
from channels.generic.websocket import AsyncJsonWebsocketConsumer
from django.conf import settings

from checks import check

url = os.environ["REDIS_URL"]
settings.configure(
    CHANNEL_LAYERS={
        "default": {"BACKEND": "channels_redis.core.RedisChannelLayer", "CONFIG": {"hosts": [url], "capacity": 20}},
        "pubsub": {"BACKEND": "channels_redis.pubsub.RedisPubSubChannelLayer", "CONFIG": {"hosts": [url]}},
    }
)


class Room(AsyncJsonWebsocketConsumer):
    groups = ["room"]

    async def receive_json(self, content):
        if content == "go out":
            await self.channel_layer.group_discard("room", self.channel_name)
            return await self.send_json("outside")
        if content == "come in":
            await self.channel_layer.group_add("room", self.channel_name)
        await self.channel_layer.group_send("room", {"type": "said", "text": content})

    async def said(self, event):
        await self.send_json(event["text"])


class PubSubRoom(Room):
    channel_layer_alias = "pubsub"


class Browser(ApplicationCommunicator):
    """The other end of a websocket."""

    def __init__(self, room):
        super().__init__(room.as_asgi(), {"type": "websocket", "path": "/"})

    async def connect(self):
        await self.send_input({"type": "websocket.connect"})
        check((await self.receive_output(timeout=60))["type"], "websocket.accept", "a connection")

    async def say(self, what):
        await self.send_input({"type": "websocket.receive", "text": json.dumps(what)})

    async def hear(self):
        return json.loads((await self.receive_output(timeout=60))["text"])


async def chat(room):
    people = [Browser(room) for _ in range(8)]
    for p in people:
        await p.connect()
    # The layer doesn't wait for the answer to its SUBSCRIBE, and publishes on another connection.
    while room is PubSubRoom and not await channels.layers.get_channel_layer().connection(0).pubsub_channels("*room"):
        await asyncio.sleep(0.01)
    for i, p in enumerate(people):
        await p.say(i)
    for p in people:
        check(sorted([await p.hear() for _ in people]), list(range(8)), "what each hears")
    first, *others = people
    await first.say("go out")
    check(await first.hear(), "outside", "what is heard by who goes")
    await others[0].say("secret")
    for p in others:
        check(await p.hear(), "secret", "what the others hear")
    await first.say("come in")
    for p in people:
        check(await p.hear(), "come in", "what all hear next")


async def mailbox():
    """Messages wait in the server for who comes to read them, up to the layer's capacity."""
    layer = channels.layers.get_channel_layer()
    for i in range(20):
        await layer.send("mail", {"type": "letter", "n": i})
    try:
        await layer.send("mail", {"type": "letter", "n": 20})
        check("taken", "refused", "a message beyond the capacity")
    except ChannelFull:
        pass
    check([(await layer.receive("mail"))["n"] for _ in range(20)], list(range(20)), "messages in their order")

    # A reader that was cut off between taking a message and working on it finds it again.
    await layer.wait_received()
    await layer.send("mail", {"type": "letter", "n": 21})
    client = layer.connection(0)
    _, message, when = await client.bzpopmin("asgimail")
    await client.zadd("asgimail$inflight", {message: when})
    check((await layer.receive("mail"))["n"], 21, "a message that a reader took and lost")

    await layer.group_add("room", "mail")
    await layer.flush()
    check([k async for k in layer.connection(0).scan_iter("asgi*")], [], "keys after flush")


async def main():
    await mailbox()
    await asyncio.gather(chat(Room), chat(PubSubRoom))
    # The layer may lose a message, or wait for ever, when one of its readers is cut off, whatever the server. So all end at once.
    print("ok", flush=True)
    os._exit(0)


asyncio.run(main())
