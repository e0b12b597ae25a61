#!/usr/bin/env bash
# Feeds one node's new events to a topic with Kafka's own client. Run it every few seconds, once for each node.
# Usage: to-kafka.sh NODE CURSOR_FILE --bootstrap-server HOST:PORT --topic NAME [other arguments of the producer]
#
# Delivery is at least once: the cursor advances only after the brokers have acknowledged every event. A plain pipe
# from `tally events --follow` could not track the producer's progress.
set -euo pipefail

node=${1:?the name of a node} cursor=${2:?a file for the cursor}
shift 2
events=$(mktemp)
trap 'rm -f "$events"' EXIT

since=beginning
if [ -e "$cursor" ]; then since=$(cat "$cursor"); fi
tally events --json --node "$node" --since "$since" --count 100000 >"$events"
[ -s "$events" ] || exit 0

# The key keeps a request's events in one partition. Without --sync, the producer only logs send failures.
jq --raw-output '.partitionkey + "\t" + tojson' "$events" |
    kafka-console-producer.sh --sync --request-required-acks -1 --property parse.key=true "$@"

tail -n 1 "$events" | jq --raw-output .cursor >"$cursor.new"
mv "$cursor.new" "$cursor"
