"""Measures the latency that a forward adds, and what slow forwards cost signing."""

import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from archive import append
from measure import MeasuredCluster
from table import header, medians, row

TEMPLATE = """{"amount": "{{amount}}", "currency": "{{currency}}", "number": "{{card.number}}",
"expiry": "{{card.expiry:YYYY-MM}}"}"""

RULE = """
@id("bench-forward")
permit (principal, action == Action::"forward", resource == Domain::"cards");
"""

LIMIT = """
[[limit]]
id = "bench-forward"
domain = "cards"
action = "forward"
route = "pay-limited"
asset = "EUR"
max = "1000000"
per = "24h"
"""


def add_routes(cluster: MeasuredCluster, port: int, ca: str) -> None:
    policy = cluster.directory / "policy"
    (policy / "routes").mkdir()
    (policy / "routes/pay.json").write_text(TEMPLATE)
    (policy / "routes.toml").write_text(
        "".join(
            f'[[route]]\nname = "{name}"\ndomain = "cards"\nprocessor = "bench"\nurl = "https://127.0.0.1:{port}/pay"\n'
            'body = "routes/pay.json"\nparams = { amount = "amount", currency = ["EUR"] }\nresponse = { id = "/id" }\n'
            for name in ("pay", "pay-limited")
        )
    )
    append(policy / "policy.cedar", RULE)
    append(policy / "limits.toml", LIMIT)
    cluster.replace_first_bundle()
    home = cluster.configs[0]
    home.with_name("bench-ca.pem").write_text(ca)
    secret = home.with_name("bench.secret")
    secret.write_text("not-a-real-secret")
    secret.chmod(0o400)
    append(
        home,
        f'[[processor]]\nname = "bench"\nhost = "127.0.0.1"\nport = {port}\nallow = ["127.0.0.1"]\n'
        'ca = "bench-ca.pem"\nauth = "header"\nsecret_file = "bench.secret"\n',
    )


def run(stack: ExitStack, programs: Path) -> None:
    cluster = MeasuredCluster(stack, programs)
    command = [str(programs / "tally"), "--json", "bench", "forward"]
    env = {**os.environ, "TALLY_PROFILE": str(cluster.profile)}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env, text=True) as bench:
        assert bench.stdin and bench.stdout
        processor = json.loads(bench.stdout.readline())
        add_routes(cluster, processor["port"], processor["ca"])
        cluster.start()
        bench.stdin.close()
        output = bench.stdout.read()
    if bench.returncode != 0:
        raise SystemExit(f"`tally bench forward` failed: {output}")
    runs = json.loads(output)["runs"]

    header("Forwards", "call, 1 caller", "p50 ms", "p99 ms", "added to the direct call's p50, ms")
    for name, title in [("direct", "direct call"), ("forward", "forward"), ("limited", "forward under a limit")]:
        figures = ([r[name]["p50_ms"], r[name]["p99_ms"], r[name]["p50_ms"] - r["direct"]["p50_ms"]] for r in runs)
        row(title, *medians(figures))
    header("Signing beside slow forwards", "Ed25519, 1 caller", "p50 ms", "p99 ms", "% of the first row's p99")
    for name, title in [("signing", "alone"), ("signing_beside_slow", "beside 200 forwards that take 2 s each")]:
        shares = (
            [r[name]["p50_ms"], r[name]["p99_ms"], 100 * r[name]["p99_ms"] / r["signing"]["p99_ms"]] for r in runs
        )
        row(title, *medians(shares))
