"""The agent's listeners, guards and configuration file. These tests call no node."""

import http.client
import ssl
import stat
import subprocess
import unittest

import cluster
from agents import Agent

OPENAPI, SIGN = "/v1/openapi.json", "/v1/keys/unknown/sign/message"
BODY_MAX_BYTES = 320 * 1024


def new_agent(settings: str = "") -> Agent:
    shared = cluster.shared()
    return Agent(shared.programs, shared.profile, shared.folder, settings)


def failure(agent: Agent, *options: str) -> str:
    """Returns the message of an agent that must not start."""
    done = subprocess.run([*agent.command, *options], capture_output=True, text=True, check=False, timeout=300)
    assert done.returncode in (1, 2), done
    return done.stderr


class Guards(unittest.TestCase):
    agent: Agent

    @classmethod
    def setUpClass(cls) -> None:
        cls.agent = cls.enterClassContext(new_agent('hosts = ["agent.internal"]\n[keys.unknown]\n'))

    def test_each_call_needs_the_token_its_own_host_and_no_origin(self) -> None:
        token = self.agent.token
        for headers, status, reason in [
            ({}, 200, None),
            ({"Authorization": f"bearer {token}"}, 200, None),
            ({"Authorization": None, "X-Vault-Token": token}, 200, None),
            ({"Host": "Agent.Internal:443"}, 200, None),
            ({"Host": "[::1]"}, 200, None),
            ({"Authorization": None}, 401, "ACCESS_TOKEN"),
            ({"Authorization": "Bearer "}, 401, "ACCESS_TOKEN"),
            ({"Authorization": token}, 401, "ACCESS_TOKEN"),
            ({"Authorization": f"Bearer {token[:-1]}"}, 401, "ACCESS_TOKEN"),
            ({"Authorization": f"Bearer {token}0"}, 401, "ACCESS_TOKEN"),
            ({"X-Vault-Token": "a second guess"}, 401, "ACCESS_TOKEN"),
            ({"Host": "shop.example"}, 421, "WRONG_HOST"),
            ({"Host": "localhost.shop.example"}, 421, "WRONG_HOST"),
            ({"Host": "shop.example@localhost"}, 421, "WRONG_HOST"),
            ({"Host": ""}, 421, "WRONG_HOST"),
            ({"Origin": "https://shop.example"}, 403, "BROWSER_ORIGIN"),
        ]:
            with self.subTest(headers):
                before = self.agent.log()
                reply = self.agent.call("GET", OPENAPI, headers=headers)
                self.assertEqual((reply.status, reply.json.get("reason")), (status, reason))
                line = f"tally agent: status={status} reason={reason} request=none\n" if reason else ""
                self.assertEqual(self.agent.log(), before + line)

    def test_key_sets_need_no_token_and_transit_refusals_have_the_form_of_vault(self) -> None:
        self.assertEqual(self.agent.call("GET", "/jwks/none", headers={"Authorization": None}).status, 404)
        self.assertEqual(self.agent.call("GET", "/jwks/none", headers={"Host": "shop.example"}).status, 421)
        reply = self.agent.call("GET", "/v1/auth/token/lookup-self", headers={"Authorization": None})
        self.assertEqual((reply.status, len(reply.json["errors"])), (403, 1))

    def test_oversized_bodies_and_headers_are_refused(self) -> None:
        for size, status in ((BODY_MAX_BYTES, 400), (BODY_MAX_BYTES + 1, 413)):
            self.assertEqual(self.agent.call("POST", SIGN, b" " * size).status, status)
            chunked = self.agent.connect(over_socket=True)
            self.addCleanup(chunked.close)
            chunked.request("POST", SIGN, iter([b" " * 1_000, b" " * (size - 1_000)]))
            self.assertEqual(chunked.getresponse().status, status)
        for count, status in ((8_191, 400), (8_192, 413)):
            self.assertEqual(self.agent.call("POST", SIGN, b"[" + b"{}," * count + b"0]").status, status)
        for count, status in ((65_535, 400), (65_536, 413)):
            self.assertEqual(self.agent.call("POST", SIGN, b"[" + b"0," * count + b"0]").status, status)
        # The body is never sent, so only its declared length can cause the refusal.
        self.assertEqual(self.agent.call("POST", SIGN, b"", {"Content-Length": str(10**12)}).status, 413)
        self.assertEqual(self.agent.call("GET", OPENAPI, headers={"Cookie": "a" * 40_000}).status, 431)
        cluster.wait_for("the log line", lambda: "HEADERS_TOO_LARGE" in self.agent.log())

    def test_silent_tcp_connections_do_not_block_the_socket(self) -> None:
        for _ in range(130):
            silent = self.agent.connect()
            self.addCleanup(silent.close)
            silent.connect()
        self.assertEqual(self.agent.call("GET", OPENAPI, over_socket=True).status, 200)


class Listeners(unittest.TestCase):
    def test_the_socket_is_private_and_is_replaced_only_if_it_is_stale(self) -> None:
        with new_agent() as agent:
            self.assertEqual(stat.filemode(agent.socket.stat().st_mode), "srw-------")
            self.assertIn("another program is listening", failure(agent))
            agent.kill()
            agent.start()
            self.assertEqual(agent.call("GET", OPENAPI, over_socket=True).status, 200)
            self.assertEqual((agent.stop(), agent.socket.exists()), (0, False))
            agent.socket.write_text("notes")
            self.assertIn("is not a socket", failure(agent))
            self.assertEqual(agent.socket.read_text(), "notes")

    def test_a_running_call_is_answered_after_sigterm(self) -> None:
        with new_agent() as agent:
            connection = agent.connect(over_socket=True)
            self.addCleanup(connection.close)
            connection.request("POST", SIGN, headers={"Content-Length": "2", "Expect": "100-continue"})
            self.assertIn(b"100 Continue", connection.sock.recv(100))
            agent.process.terminate()
            cluster.wait_for("the listener to close", lambda: not agent.socket.exists())
            connection.send(b"{}")
            with connection.getresponse() as response:
                self.assertIn(b"NOT_SERVED", response.read())
            connection.close()
            self.assertEqual(agent.process.wait(), 0)

    def test_tls_replaces_plain_http(self) -> None:
        agent = new_agent('[tls]\ncert = "agent.pem"\nkey = "agent.key"\n')
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=agent"
        request += " -addext subjectAltName=IP:127.0.0.1 -keyout agent.key -out agent.pem"
        subprocess.run(request.split(), cwd=agent.folder, check=True, capture_output=True)
        with agent:
            context = ssl.create_default_context(cafile=agent.folder / "agent.pem")
            for token, status in ((agent.token, 200), ("wrong", 401)):
                connection = http.client.HTTPSConnection(agent.url.removeprefix("https://"), context=context)
                connection.request("GET", OPENAPI, headers={"Authorization": f"Bearer {token}"})
                self.assertEqual(connection.getresponse().status, status)
                connection.close()
            with self.assertRaises((http.client.HTTPException, ConnectionError)):
                agent.call("GET", OPENAPI)


class Configuration(unittest.TestCase):
    def test_unsafe_and_mistyped_settings_are_refused(self) -> None:
        agent = self.enterContext(new_agent())
        good = agent.config.read_text()
        for text, cause in [
            (good.replace("127.0.0.1:0", "192.0.2.1:0"), "add a [tls] table"),
            (good.replace('token_file = "agent.token"', ""), "`listen` needs `token_file`"),
            (good.replace('listen = "127.0.0.1:0"', ""), "apply only to `listen`"),
            (good + f'token = "{agent.token}"', "line 5: unknown field `token`"),
            (good + 'hosts = ["agent.internal:8200"]', "without a scheme or a port"),
            (good + 'tool_wait = "1h"', "at most 10m"),
            (
                good.replace("127.0.0.1:0", "localhost:0"),
                'line 3: `listen` must be an IP address and a port, such as "',
            ),
            (good + "[jwks.a]\nkeys = ['a']\nmax_age = 300", 'line 7: expected a duration such as "90s"'),
            (good + "[keys.hot]\naddress = '0x123'", "[keys.hot]: `address` is not"),
            (good + "[keys.hot]\npublic_key = '02ab'", "[keys.hot]: `public_key` is neither"),
            (good + "[keys.ca]\ncertificate = 'ca.pem'", "need `tools = true`"),
            (good + "[keys.ca]\naddress = \u201c0x\u201d", "typographic quote"),
        ]:
            with self.subTest(cause):
                agent.config.write_text(text)
                message = failure(agent, "--check")
                self.assertIn(cause, message)
                self.assertNotIn(agent.token, message)
        agent.config.write_text(good)
        agent.token_file.write_text("short\n")
        self.assertIn("22 to 1024", failure(agent, "--check"))
        agent.token_file.chmod(0o644)
        self.assertIn("chmod 0400", failure(agent, "--check"))

    def test_files_from_windows_are_read(self) -> None:
        agent = new_agent()
        for file in (agent.config, agent.token_file):
            file.write_text(file.read_text() + "\n", encoding="utf-16", newline="\r\n")
        with agent:
            self.assertEqual(agent.call("GET", OPENAPI).status, 200)


if __name__ == "__main__":
    cluster.main()
