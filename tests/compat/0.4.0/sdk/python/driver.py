"""driver.py blocking|asyncio: makes the calls that ../../test/scenarios.py sends, one for each line of input."""

import asyncio
import hashlib
import inspect
import json
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import tigertally as tally

ERROR_CLASSES = {
    tally.Denied: "denied",
    tally.NeedsApproval: "needs_approval",
    tally.Unavailable: "unavailable",
    tally.WrongAnswer: "wrong_answer",
    tally.IntentSignerError: "intent_signer",
    tally.UsageError: "usage",
    tally.Refused: "refused",
}


class Awaiting:
    """Gives `AsyncClient` the interface of `Client`, so that the same tests run on both."""

    def __init__(self, profile: tally.Profile) -> None:
        self._runner, self._client = asyncio.Runner(), tally.AsyncClient(profile)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            result = getattr(self._client, name)(*arguments, **options)
            return self._runner.run(result) if inspect.iscoroutine(result) else result

        return call

    def events(self, **options: Any) -> Iterator[tally.Event]:
        stream, loop = self._client.events(**options), self._runner.get_loop()
        try:
            while event := loop.run_until_complete(anext(stream, None)):
                yield event
        finally:
            loop.run_until_complete(stream.aclose())

    def watch(self) -> None:
        self._watcher = self._runner.get_loop().create_task(self._client.watch_certificates(report))

    def close(self) -> None:
        with self._runner:
            self._runner.run(self._client.close())


CLIENTS: dict[str, Callable[[tally.Profile], Any]] = {"blocking": tally.Client, "asyncio": Awaiting}


def sign_for_chain(client: Any, call: Any, options: Any) -> dict[str, Any]:
    method, key = getattr(client, call["call"]), call["key"]
    options |= {
        name: call[name] for name in ("path", "receiving_paths", "chain", "signers", "payees", "mints") if name in call
    }
    if "psbt" in call:
        signed = method(key, call["xpub"], bytes.fromhex(call["psbt"]), **options)
        result = {"psbt": signed.signed_payload, "final_transaction": signed.final_transaction}
    elif "transaction" in call:
        signed = method(key, call["address"], bytes.fromhex(call["transaction"]), **options)
        result = vars(signed) | {"signed_transaction": signed.signed_payload}
    else:
        signed = method(key, call["address"], call.get("typed_data") or bytes.fromhex(call["message"]), **options)
        result = {"signature": signed.signature}
    return result | {"request_id": signed.request_id, "rule": signed.rule}


def sign_with_public_key(client: Any, call: Any, options: Any) -> dict[str, Any]:
    options |= {name: call[name] for name in ("path", "algorithm", "lifetime") if name in call}
    options |= call.get("header", {})
    content = call["claims"] if "claims" in call else bytes.fromhex(call.get("digest") or call["message"])
    return vars(getattr(client, call["call"])(call["key"], bytes.fromhex(call["public_key"]), content, **options))


def first_signed_event(client: Any, request_id: str) -> dict[str, Any]:
    with closing(client.events(since="beginning", types=["request.signed"])) as events:
        event = next(event for event in events if event.data["request"] == request_id.replace("-", ""))
    return {"event": event.cloud_event, "cursor": event.cursor}


def perform(client: Any, call: Any) -> dict[str, Any]:
    options, context = call.get("options", {}), call.get("context")
    match call["call"]:
        case "sign_message" | "sign_digest" | "sign_jwt":
            return sign_with_public_key(client, call, options)
        case name if name.startswith("sign_"):
            return sign_for_chain(client, call, options)
        case "create_key":
            options |= {name: call[name] for name in ("threshold", "hsm", "home") if name in call}
            return vars(client.create_key(call["name"], call["scheme"], call["purpose"], **options))
        case "ticket":
            ticket = client.ticket_async if isinstance(client, Awaiting) else client.ticket
            return {"ticket": ticket(call["address"], call["domain"], call["subject"], **call.get("ask", {}))}
        case "reload_certificates":
            return {"reloaded": client.reload_certificates()}
        case "watch_certificates":
            if isinstance(client, Awaiting):
                client.watch()
            else:
                threading.Thread(target=client.watch_certificates, args=[report], daemon=True).start()
            return {}
        case "get_key":
            return vars(client.get_key(call["key"]))
        case "derive_address":
            return vars(client.derive_address(call["key"], call["chain"], call["path"], xpub=call.get("xpub", "")))
        case "generate_data_key":
            return vars(client.generate_data_key(call["kek"], context, **options))
        case "wrap":
            return {"wrapped": client.wrap(call["kek"], bytes.fromhex(call["plaintext"]), context, **options)}
        case "unwrap":
            return {"plaintext": client.unwrap(call["kek"], call["wrapped"], context, **options)}
        case "rewrap":
            return {"wrapped": client.rewrap(call["kek"], call["wrapped"], context, **options)}
        case "tokenize":
            expiry = "{year}-{month:02}".format(**call["expiry"]) if "expiry" in call else None
            card = tally.Card(call["number"], expiry, transaction_link_id=call.get("transaction_link_id"))
            return {"token": client.tokenize(call["domain"], card, call.get("subject", ""), **options)}
        case "reveal":
            card = client.reveal(call["domain"], call["token"], call["purpose"], full=call["full"], **options)
            return {"number": card.number, "details": card.details()}
        case "show_token":
            return vars(client.show_token(call["domain"], call["token"], **options))
        case "list_tokens":
            options |= {name: call[name] for name in ("after", "limit") if name in call}
            page = client.list_tokens(call["domain"], call["subject"], **options)
            return {"tokens": list(map(vars, page.tokens)), "next": page.next}
        case "update_card":
            options |= call["details"] | {"revision": call.get("revision")}
            return {"revision": client.update_card(call["domain"], call["token"], call["subject"], **options)}
        case "delete_token":
            return {"deleted": client.delete_token(call["domain"], call.get("token"), **options)}
        case "delete_subject":
            return {"deleted": client.delete_subject(call["domain"], call.get("subject"), **options)}
        case "forward":
            fields = {name: call[name] for name in ("amount", "currency", "subject") if name in call}
            forward = tally.Forward(call["domain"], call["token"], call["route"], values=call["parameters"], **fields)
            return vars(client.forward(forward, **options))
        case "report_outcome":
            client.report_outcome(call["request_id"], call["outcome"], call.get("reference", ""))
            return {}
        case "request":
            return vars(client.request(call["request_id"])) | {"signed": None}
        case "cancel":
            client.cancel(call["request_id"])
            return {}
        case "events":
            return first_signed_event(client, call["request_id"])
        case "proof":
            return {"proof": client.proof(call["request_id"]).text}
        case unknown:
            raise ValueError(f"unknown call {unknown}")


def describe(error: tally.TallyError) -> dict[str, Any]:
    kind = next(name for cls, name in ERROR_CLASSES.items() if isinstance(error, cls))
    details = {name: getattr(error, name, "") for name in ("reason", "exact_reason", "request_id")}
    return details | {"class": kind, "message": str(error), "metadata": getattr(error, "metadata", {})}


def report(error: tally.UsageError | None) -> None:
    print(error or "reloaded", file=sys.stderr, flush=True)


def intent_signer() -> tally.IntentSigner | None:
    if not (program := os.environ.get("INTENT_SIGNER")):
        return None
    is_ed25519 = program.endswith("ed25519")

    def sign(message: bytes) -> bytes:
        return subprocess.check_output(
            ["sh", program], input=message if is_ed25519 else hashlib.sha256(message).digest()
        )

    async def sign_async(message: bytes) -> bytes:
        return await asyncio.to_thread(sign, message)

    # `AsyncClient` takes both kinds of function, so it gets one of each.
    callback = sign_async if sys.argv[1] == "asyncio" and is_ed25519 else sign
    return tally.IntentSigner(bytes.fromhex(os.environ["INTENT_PUBLIC_KEY"]), callback)


def main() -> None:
    with closing(CLIENTS[sys.argv[1]](tally.Profile.load(intent_signer=intent_signer()))) as client:
        for line in sys.stdin:
            try:
                reply = {"ok": perform(client, json.loads(line))}
            except tally.TallyError as error:
                reply = {"error": describe(error)}
            print(json.dumps(reply, default=bytes.hex), flush=True)


if __name__ == "__main__":
    main()
