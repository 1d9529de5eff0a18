"""Settings and certificate files that would weaken a node are refused."""

import asyncio
import ssl
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from pydantic import ValidationError

from app_framework.security.access_rules import AccessRules
from app_framework.security.authorization import Authorization
from app_framework.security.autoconfigure import build_cube_rules
from app_framework.security.credentials import Credentials, Token, hash_token
from app_framework.security.errors import ForbiddenError, RulesWithoutUsersError, TlsFileError, UnauthenticatedError
from app_framework.security.properties import AuditProperties, SecurityProperties
from app_framework.security.tls import TlsFiles

pytestmark = pytest.mark.promise


def with_user(name="ana", **settings):
    return {"users": {name: {"password": "open sesame", "roles": "reader", **settings}}}


def with_token(token):
    return {"tokens": {"ci": {"token": token, "roles": "reader"}}}


def with_tokens(*tokens):
    return {"tokens": {f"shop{number}": {"token": token, "groups": "shops"} for number, token in enumerate(tokens)}}


def with_rule(**settings):
    return {"access-rules": [{"path": "/orders", "role": "reader", **settings}]}


def with_provider(groups=("sales",), **settings):
    oidc = {"issuer": "https://login.example", "client-id": "shop", "client-secret": "x", **settings}
    return {"oidc": oidc, "roles": {"reader": groups}}


@pytest.mark.parametrize(
    ("safe", "unsafe", "reason"),
    [
        (with_user(), with_user(password=""), "it is empty"),
        (with_user(password="scrypted"), with_user(password="scrypt:16"), "must be a whole hash"),
        (with_user("a.b"), with_user("a:b"), "without a colon"),
        (with_user(), with_user(roles=None), "unless groups bring roles"),
        (
            with_user(roles=None, groups="sales") | {"roles": {"reader": "sales"}},
            with_user(roles=None, groups="sales") | {"roles": {"reader": "finance"}},
            "must give 'ana' of users a role",
        ),
        (with_token("x" * 16), with_token("x" * 15), "must have 16 to 1024"),
        (with_token("x" * 1024), with_token("x" * 1025), "must have 16 to 1024"),
        (with_token("sha256:" + "a" * 64), with_token("scrypt:16:8:1:abc:def"), "a hash is for passwords"),
        (with_tokens("x" * 16, "y" * 16), with_tokens("x" * 16, "y" * 16, "x" * 16), "'shop0' and 'shop2' have the"),
        (with_tokens("x" * 16, hash_token("y" * 16)), with_tokens("x" * 16, hash_token("x" * 16)), "the same one"),
        (with_rule(role="none", groups="monitoring"), with_rule(role="none"), "must name the groups"),
        (with_provider("*", **{"allowed-domains": "example.com"}), with_provider("*"), "Set security.oidc.allowed-dom"),
        (with_provider("*", **{"allowed-domains": "*"}), with_provider(["sales", "*"]), "every account at"),
        (with_rule(), with_rule(path="orders"), "must be a path"),
        (with_rule(methods="post"), with_rule(methods="PSOT"), "Did you mean: POST"),
        (with_rule(role=None, groups="sales"), with_rule(role=None), "must name a role or groups"),
        (with_rule(role="anyone"), with_rule(role="anyone", groups="sales"), "must not name groups for anyone"),
        (with_provider(issuer="http://localhost"), with_provider(issuer="http://login.example"), "an https address"),
        (with_provider(audience="api"), with_provider(audience="shop"), "an audience other than client-id"),
        (with_provider(), with_provider(groups=()), "must have roles for the groups of oidc"),
        (
            with_provider(**{"allowed-domains": ["*"]}),
            with_provider(**{"allowed-domains": ["*", "example.com"]}),
            "or only",
        ),
    ],
)
def test_an_unsafe_setting_is_refused_and_its_safe_form_is_accepted(safe, unsafe, reason):
    SecurityProperties.model_validate(safe)
    with pytest.raises(ValidationError, match=reason):
        SecurityProperties.model_validate(unsafe)


def test_tokens_that_code_gives_must_differ_too():
    with pytest.raises(ValueError, match="'alp' and 'bay' have the same one"):
        Credentials(tokens=[Token("alp", "x" * 16, ("reader",)), Token("bay", hash_token("x" * 16), ("admin",))])


@pytest.mark.parametrize("keep", ["0d", "36h"])
def test_the_audit_log_is_retained_for_whole_days(keep):
    assert AuditProperties.model_validate({"keep": "1d"}).keep == timedelta(days=1)
    with pytest.raises(ValidationError, match="a number of days"):
        AuditProperties.model_validate({"keep": keep})


def test_cube_rules_need_logins():
    properties = SecurityProperties.model_validate({"cube-rules": [{"cube": "sales", "groups": "finance"}]})
    assert build_cube_rules(properties, has_logins=True).restricts("sales")
    assert not build_cube_rules(SecurityProperties(), has_logins=False)
    with pytest.raises(RulesWithoutUsersError):
        build_cube_rules(properties, has_logins=False)


def write_certificate(file, first_day=-1, last_day=1):
    """Write a certificate with its key. The days count from now."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=node")
    begins, ends = (datetime.now(UTC) + timedelta(days=day) for day in (first_day, last_day))
    certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, begins, ends).sign(key, hashes.SHA256())
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    file.write_bytes(certificate.public_bytes(pem) + private)
    return file


def test_a_node_serves_only_with_a_valid_certificate_and_its_key(tmp_path):
    valid = write_certificate(tmp_path / "valid.pem")
    text = tmp_path / "text.pem"
    text.write_text("no certificate")
    assert TlsFiles(valid).server_context().verify_mode == ssl.CERT_NONE
    assert TlsFiles(valid, authorities=valid, client_auth="need").server_context().verify_mode == ssl.CERT_REQUIRED
    for files, setting, reason in [
        (TlsFiles(write_certificate(tmp_path / "old.pem", -2, -1)), "certificate", "expired on"),
        (TlsFiles(write_certificate(tmp_path / "early.pem", 1, 2)), "certificate", "is not valid before"),
        (TlsFiles(text), "certificate", "text.pem"),
        (TlsFiles(valid, write_certificate(tmp_path / "other.pem")), "certificate-private-key", "does not belong"),
        (TlsFiles(valid, text), "certificate-private-key", "contains no private key"),
        (TlsFiles(valid, client_auth="need"), "client-auth", "the certificate of their authority"),
        (TlsFiles(valid, authorities=text, client_auth="want"), "trust-certificate", "text.pem"),
    ]:
        with pytest.raises(TlsFileError, match=reason) as refused:
            files.server_context()
        assert refused.value.setting == setting


def test_a_token_with_only_groups_reaches_only_what_a_rule_gives_to_them():
    tokens = {"scraper": {"token": "s" * 16, "groups": "monitoring"}, "ci": {"token": "c" * 16, "roles": "writer"}}
    rules = with_rule(path="/actuator/prometheus", methods="GET", role="none", groups="monitoring")
    properties = SecurityProperties.model_validate({"tokens": tokens, **rules})
    access_rules = AccessRules(rule.rule() for rule in properties.access_rules)
    authorization = Authorization(Credentials(tokens=properties.known_tokens()), access_rules)

    def admit(path, header):
        return asyncio.run(authorization.admit("GET", path, header))

    assert admit("/actuator/prometheus", b"Bearer " + b"s" * 16).name == "scraper"
    for path in ("/cubes", "/databases/Shop/docs/a", "/tables", "/orders", "/actuator/env"):
        with pytest.raises(ForbiddenError):
            admit(path, b"Bearer " + b"s" * 16)
    with pytest.raises(ForbiddenError):
        admit("/actuator/prometheus", b"Bearer " + b"c" * 16)
    with pytest.raises(UnauthenticatedError):
        admit("/actuator/prometheus", None)
