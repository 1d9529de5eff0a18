"""The responses of a leader that does not know yet that it was replaced.

A real one responds for some milliseconds after a pause, in about one run of twenty. A node takes the first response.
"""

from app_framework.cluster.errors import NotSentError
from app_framework.cluster.store.jetstream_api import (
    EXPECTED,
    EXPECTED_SUBJECT,
    WRONG_LAST_SEQUENCE,
    JetStreamApi,
    RefusedError,
)


class FormerLeader:
    """Responds from old messages, faster than the real leader, which still executes every request."""

    def __init__(self, monkeypatch):
        self.messages = {}
        self.reads_left = 0
        self.is_unavailable_afterwards = False
        self._read, self._publish = JetStreamApi.last, JetStreamApi.publish
        monkeypatch.setattr(JetStreamApi, "last", lambda *arguments, **options: self.read(*arguments, **options))
        monkeypatch.setattr(JetStreamApi, "publish", lambda *arguments, **options: self.publish(*arguments, **options))

    async def remember(self, messenger, store, key):
        """Keep the present state of an entry. It responds only for such entries."""
        subject = f"{store.prefix}.entry.{key}"
        self.messages[subject] = await self._read(JetStreamApi(messenger, store.stream), subject, timeout_s=30)

    async def read(self, api, subject, **options):
        if subject in self.messages and self.reads_left:
            self.reads_left -= 1
            return self.messages[subject]
        if self.is_unavailable_afterwards:
            raise NotSentError("JetStream system temporarily unavailable")
        return await self._read(api, subject, **options)

    async def publish(self, api, subject, data, headers, **options):
        checked = headers.get(EXPECTED_SUBJECT, subject)
        message = self.messages.get(checked)
        is_responding = checked in self.messages and self.reads_left
        ack = await self._publish(api, subject, data, headers, **options)
        if is_responding and int(headers[EXPECTED]) != (message.revision if message else 0):
            raise RefusedError(WRONG_LAST_SEQUENCE, "wrong last sequence")
        return ack
