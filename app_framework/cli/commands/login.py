"""`af login`: lets this machine act as the person who logs in with the browser."""

from __future__ import annotations

import webbrowser
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs, urlsplit

import click

from app_framework._internal.system.terminal import quote_argument
from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.failures import CommandError
from app_framework.cli.output import say

WAIT_S = 300
"""The time that a person has to log in."""


@click.command("login")
@click.argument("node", required=False)
@connecting
@click.option("--no-browser", is_flag=True, help="Print the login URL and prompt for the code shown there.")
@click.option("--print-token", is_flag=True, help="Print the token of the saved login, as a password for SQL tools.")
def command(connection: Connection, node: str | None, no_browser: bool, print_token: bool) -> None:
    """Log in to NODE with your browser.

    Commands and the Python client on this machine then act as you, until the session ends.
    """
    from app_framework.client.address import Address
    from app_framework.client.saved_login import ProgramLogin, saved_token

    address = node or connection.url
    url = Address.of(address).url
    if print_token:
        token = saved_token(url)
        if token is None:
            raise CommandError(f"You are not logged in to {url}.", f"Log in first: af login {quote_argument(address)}")
        click.echo(token)
        return
    with cluster_call():
        if no_browser:
            begun = ProgramLogin(url)
            begun.check(tls=connection.tls())
            say(f"Open this URL and approve the login:\n  {begun.url}")
            found = begun.finish(click.prompt("Code", hide_input=True), tls=connection.tls())
        else:
            with _CodeServer(("127.0.0.1", 0), _CodeHandler) as server:
                begun = ProgramLogin(url, server.server_port)
                begun.check(tls=connection.tls())
                say(f"Approve the login in your browser. If it does not open:\n  {begun.url}")
                webbrowser.open(begun.url)
                found = begun.finish(server.wait(), tls=connection.tls())
    say(f"Logged in to {url} as {found['name']}.")


class _CodeServer(HTTPServer):
    """Receives the code that the browser brings."""

    code = ""
    timeout: float | None

    def wait(self) -> str:
        """Return the code.

        Raises:
            CommandError: nobody has logged in.
        """
        self.timeout = WAIT_S
        while not self.code:
            self.handle_request()
        return self.code

    def handle_timeout(self) -> None:
        """End the command."""
        raise CommandError("The login was not approved within five minutes.", "Try again: af login")


class _CodeHandler(BaseHTTPRequestHandler):
    server: _CodeServer

    def do_GET(self) -> None:
        """Take the code from the address."""
        self.server.code = parse_qs(urlsplit(self.path).query).get("code", [""])[0]
        self.send_response(HTTPStatus.OK if self.server.code else HTTPStatus.NOT_FOUND)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(b"You can close this page and return to the terminal.\n" if self.server.code else b"")

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 (its own name for it)
        """Log nothing, because the address has the code."""
