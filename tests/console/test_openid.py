"""OpenID sign-in against node-oidc-provider, a certified implementation."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest
from playwright.sync_api import expect

from support.clients.nodetools import node_modules
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.freeport import free_port
from support.nodes.securedcluster import TOPIC, create, settings

PROVIDER_DIRECTORY = Path(__file__).with_name("openid-provider")
CLIENT, SECRET = "headrace-console", "a secret"


@pytest.fixture(scope="module")
def modules() -> Path:
    return node_modules(PROVIDER_DIRECTORY)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, modules):
    directory, provider_port, port = tmp_path_factory.mktemp("openid"), free_port(), free_port()
    issuer, callback = f"http://127.0.0.1:{provider_port}", "/sign-in/openid/back"
    arguments = [str(provider_port), CLIENT, SECRET, f"https://127.0.0.1:{port}{callback}"]
    secret = directory / "secret"
    secret.write_text(f"{SECRET}\n")
    token_login = {
        "keys": f"{issuer}/jwks", "issuer": issuer, "audience": [CLIENT], "groups_claim": "groups",
    }  # fmt: skip
    openid = {"client_id": CLIENT, "client_secret_file": str(secret), "name": "the test provider"}
    environment = pytest.MonkeyPatch()
    command = ["node", str(PROVIDER_DIRECTORY / "provider.mjs"), str(modules), *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as provider:
        try:
            assert "ready" in provider.stdout.readline()
            cluster = DevCluster.up(
                directory,
                1,
                f"headrace.token_login={json.dumps(token_login)}",
                f"headrace.console.openid={json.dumps(openid)}",
                f"headrace.console.port={port}",
                secured=True,
            )
            environment.setenv("HEADRACE_CLIENT_CONFIG", cluster.info["client"])
            create(settings(cluster), TOPIC)
            yield cluster
            cluster.down()
        finally:
            environment.undo()
            provider.terminate()


def test_user_signs_in_through_the_identity_provider(browser, cluster):
    console = cluster.info["nodes"][0]["console"]
    with browser.new_context(base_url=console, ignore_https_errors=True) as context:
        page = context.new_page()
        page.goto(f"/topics/{TOPIC}")
        page.get_by_role("link", name="Sign in with the test provider").click()
        page.get_by_placeholder(re.compile("login", re.IGNORECASE)).fill("eve")
        page.get_by_placeholder(re.compile("password", re.IGNORECASE)).fill("x")
        page.get_by_role("button", name=re.compile("sign-in", re.IGNORECASE)).click()
        page.get_by_role("button", name="Continue").click()
        # Redirected to the original URL, as a user without permissions.
        assert page.url == f"{console}/topics/{TOPIC}"
        expect(page.locator("header")).to_contain_text("eve")
        expect(page.locator("main")).to_contain_text("topic authorization failed")
        admin = cluster.node(0)["admin"]
        headrace("acl", "create", "group:sales", "read", f"topic:{TOPIC}", "--admin", admin)
        page.goto(f"/topics/{TOPIC}")
        expect(page.locator("h1")).to_have_text(TOPIC)
        # The callback is rejected without the flow cookie, which is single-use.
        assert context.request.get("/sign-in/openid/back?code=x&state=y").status == 400
