"""An identity provider on loopback that checks what the standard demands of a client, and says what a test wants."""

from __future__ import annotations

import json
import secrets
import threading
import time
from base64 import b64decode
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, unquote_plus, urlencode, urlsplit

from joserfc import jws
from joserfc.jwk import ECKey

from app_framework.security.password import encoded
from tests.certificates import Certificates

SECRET = "a+b %41/é:="
API = "shop-api"
LOGOUT = {"http://schemas.openid.net/event/backchannel-logout": {}}


@cache
def key_named(kid: str) -> ECKey:
    return ECKey.generate_key("P-256", {"kid": kid})


@dataclass
class Behaviour:
    """The responses of the provider. A claim that is None is left out."""

    claims: dict[str, Any] = field(default_factory=lambda: {"preferred_username": "carl", "groups": ["sales"]})
    header: dict[str, Any] = field(default_factory=dict)
    user_info: Any = field(default_factory=lambda: {"sub": "u1"})  # claims, a JWT or a status
    redirect: dict[str, str] = field(default_factory=dict)  # further parameters of the way back
    method: str = "basic"  # the only way in which the client may authenticate
    refusal: tuple[int, Any] = (401, {"error": "invalid_client"})  # the response to a client that uses another
    kid: str = "first"


class FakeProvider(ThreadingHTTPServer):
    """Logs in everybody who comes, as the user `u1`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Endpoints)
        self.issuer = f"http://127.0.0.1:{self.server_port}"
        self.secret = SECRET
        self.unusable_keys = [{"kty": "RSA", "n": "damaged"}]
        self.says = Behaviour()
        self.configuration: dict[str, Any] = {}
        self.codes: dict[str, dict[str, str]] = {}
        self.id_tokens: list[str] = []
        self.logouts: list[dict[str, str]] = []

    def settings(self, **more: object) -> dict[str, object]:
        """Return the properties of a node that trusts this provider."""
        oidc = {"issuer": self.issuer, "client-id": "shop", "client-secret": self.secret, "audience": API, **more}
        named = {f"security.oidc.{name.replace('_', '-')}": value for name, value in oidc.items() if value is not None}
        return {"security.roles.reader": ["sales"], **named}

    def sign(self, claims: Mapping[str, Any], **header: Any) -> str:
        """Return a JWT with the usual claims, unless others are given."""
        now = int(time.time())
        whole = {"iss": self.issuer, "sub": "u1", "iat": now, "exp": now + 300, **claims}
        head = {name: each for name, each in {"alg": "ES256", "kid": self.says.kid, **header}.items() if each}
        payload = json.dumps({name: value for name, value in whole.items() if value is not None})
        registry = jws.JWSRegistry(strict_check_header=False)
        return jws.serialize_compact(head, payload, key_named(self.says.kid), registry=registry)

    def access_token(self, header: Mapping[str, Any] | None = None, **claims: Any) -> str:
        return self.sign({"aud": API, "groups": ["sales"], **claims}, **header or {})


@contextmanager
def fake_provider(certificates: Certificates | None = None) -> Iterator[FakeProvider]:
    with FakeProvider() as provider:
        if certificates is not None:
            certificates.encrypt(provider)
            provider.issuer = provider.issuer.replace("http:", "https:")
        threading.Thread(target=provider.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield provider
        finally:
            provider.shutdown()


class _Endpoints(BaseHTTPRequestHandler):
    server: FakeProvider

    def do_GET(self) -> None:
        self._route(dict(parse_qsl(urlsplit(self.path).query)))

    def do_POST(self) -> None:
        self._route(dict(parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode())))

    def _route(self, given: dict[str, str]) -> None:
        provider, says = self.server, self.server.says
        match urlsplit(self.path).path:
            case "/.well-known/openid-configuration":
                names = ("authorization", "token", "userinfo", "end_session")
                own = {f"{name}_endpoint": f"{provider.issuer}/{name}" for name in names}
                own |= {"issuer": provider.issuer, "jwks_uri": f"{provider.issuer}/keys"}
                self._send(200, own | provider.configuration)
            case "/keys":
                keys = [key_named(kid).as_dict(private=False) for kid in ("other", says.kid)]
                self._send(200, {"keys": [*provider.unusable_keys, *keys]})
            case "/authorization":
                provider.codes[code := secrets.token_hex()] = given
                query = urlencode({"code": code, "state": given["state"], **says.redirect})
                self._send(303, {}, location=f"{given['redirect_uri']}?{query}")
            case "/token":
                self._send(*self._tokens(given))
            case "/userinfo" if self.headers["authorization"] == "Bearer opaque":
                self._send(*((says.user_info, {}) if isinstance(says.user_info, int) else (200, says.user_info)))
            case "/end_session":
                provider.logouts.append(given)
                self._send(303, {}, location=given["post_logout_redirect_uri"])
            case _:
                self._send(404, {})

    def _tokens(self, form: dict[str, str]) -> tuple[int, dict[str, str]]:
        provider, says = self.server, self.server.says
        basic = b64decode(self.headers.get("authorization", "").removeprefix("Basic ")).decode()
        client = {
            "basic": [unquote_plus(part) for part in basic.split(":")],
            "post": [form.get("client_id"), form.get("client_secret")],
        }
        if client.get(says.method) != ["shop", provider.secret]:
            return says.refusal
        asked = provider.codes.pop(form["code"], {})
        proof = (encoded(sha256(form["code_verifier"].encode()).digest()), form["redirect_uri"])
        if proof != (asked.get("code_challenge"), asked.get("redirect_uri")):
            return 400, {"error": "invalid_grant"}
        provider.id_tokens.append(provider.sign({"aud": "shop", "nonce": asked["nonce"], **says.claims}, **says.header))
        return 200, {"id_token": provider.id_tokens[-1], "access_token": "opaque", "token_type": "Bearer"}

    def _send(self, status: int, content: object, **headers: str) -> None:
        body = (content if isinstance(content, str) else json.dumps(content)).encode()
        kind = "application/jwt" if isinstance(content, str) else "application/json"
        self.send_response(status)
        for name, value in {"content-type": kind, "content-length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass
