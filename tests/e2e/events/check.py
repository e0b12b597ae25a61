"""Holds events, one on each line of standard input, against the schema and against the SDK of CloudEvents."""

import json
import sys
from pathlib import Path

from cloudevents.http import from_json
from jsonschema import Draft202012Validator

schema = json.loads(Path(sys.argv[1]).read_text())
Draft202012Validator.check_schema(schema)
# Receivers must put up with new fields. Here a field that the schema does not describe is a fault.
for name, part in schema["$defs"].items():
    if "." in name or name in ("movement", "way"):
        part["unevaluatedProperties"] = False
validator = Draft202012Validator({**schema, "unevaluatedProperties": False})
for line in sys.stdin:
    validator.validate(json.loads(line))
    print(from_json(line)["type"])
