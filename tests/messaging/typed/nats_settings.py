"""The settings of an application that uses a NATS server of the suite."""

from app_framework.messaging.server import NatsServer


def over_nats(server: NatsServer) -> dict[str, object]:
    login = server.connection()
    return {
        "messaging.type": "nats",
        "nats.servers": list(login.servers),
        "nats.user": login.user,
        "nats.password": login.password,
    }
