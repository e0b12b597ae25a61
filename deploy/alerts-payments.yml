# Prometheus alert rules for the sender and the reconciler. They assume the scrape job "tally-payments", and their
# thresholds suit Ethereum (docs/reference/payment-metrics.md).
groups:
  - name: tally-payments
    rules:
      - alert: TallyPaymentServiceDown
        expr: up{job="tally-payments"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Payments, sweeps or deposits may have stopped. Check the program's log, and start it again."
      - alert: TallyPaymentServiceStalled
        expr: time() - (tally_send_last_pass_timestamp_seconds or tally_reconcile_last_pass_timestamp_seconds) > 600
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has not finished a pass for 10 minutes"
          description: "Its other metrics are out of date. Check its log and its disk. A restart is safe at any step."
      - alert: TallySenderProblem
        expr: avg_over_time(tally_send_problem[10m]) > 0.5
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "A problem holds up the payments of {{ $labels.instance }}"
          description: "The log names it, as does `sender_problem` in `tally send status`. If neither does, check the outbox's disk."
      - alert: TallyPaymentWaits
        expr: max without (state, reason) (tally_send_oldest_payment_seconds{kind=~"payment|funding",state!="awaiting_approval",reason!~"VELOCITY_LIMIT|APPROVAL_PATHS_BUSY|AWAITING_FUNDS"}) > 900
        for: 30m
        labels: { severity: page }
        annotations:
          summary: "A payment of {{ $labels.instance }} is not final after 45 minutes"
          description: "`tally send list` shows the reason, and `tally send status` the remedy. Do not repeat the payment under a new ID."
      - alert: TallyPaymentOrSweepOld
        expr: max without (state, reason) (tally_send_oldest_payment_seconds) > 4 * 3600
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A transaction of the kind {{ $labels.kind }} has been open at {{ $labels.instance }} for four hours"
          description: "It may wait for approvers, budget or lower fees. `tally send list` shows the reason."
      - alert: TallyPaymentNotPaid
        expr: tally_send_payments{state=~"failed|unknown"} > (last_over_time(tally_send_payments[1d] offset 1h) or 0 * tally_send_payments)
        labels: { severity: ticket }
        annotations:
          summary: "A payment of {{ $labels.instance }} has ended as {{ $labels.state }}: {{ $labels.reason }}"
          description: "Find it with `tally send list --state`. An unknown payment may have been paid, so check the chain before you pay again."
      - alert: TallyAddressesUnswept
        expr: max_over_time(tally_send_unswept_addresses{reason!~"NOT_FINAL|DUST|AWAITING_TURN"}[15m]) > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} leaves deposit addresses unswept: {{ $labels.reason }}"
          description: "The treasury does not get these funds. `tally send sweep --dry-run` lists the addresses, each with its remedy."
      - alert: TallyGasTankLow
        expr: tally_send_gas_tank_coins < 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The gas tank of {{ $labels.instance }} is low"
          description: "Payments and token sweeps stop when it is empty. Send the native coin to the address at the sender's `path`."
      - alert: TallyEndpointSilent
        expr: avg_over_time(tally_endpoint_up[10m]) < 0.5
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Endpoint {{ $labels.endpoint }} of {{ $labels.chain }} does not answer {{ $labels.instance }}"
          description: "Nothing becomes final unless the others meet `quorum`. Repair it, or replace it in `rpc` and send SIGHUP."
      - alert: TallyEndpointLags
        expr: tally_endpoint_lag_blocks{chain=~"eip155:.*"} > 10 or tally_endpoint_lag_blocks{chain!~"eip155:.*"} > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Endpoint {{ $labels.endpoint }} of {{ $labels.chain }} is behind"
          description: "It delays payments and deposits unless the others meet `quorum`. Check that its node is syncing."
      - alert: TallyReconcilerFindings
        expr: tally_reconcile_verdict{verdict="findings"} == 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has findings"
          description: "Funds may have moved without the cluster. Read the report, and follow docs/operate/reconciliation.md."
      - alert: TallyReconcilerInDoubt
        expr: tally_reconcile_verdict{verdict="unknown"} == 1 unless on (instance) (tally_reconcile_doubts == 0 and on (instance) tally_reconcile_deposits_waiting{reason="increase"})
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot reconcile"
          description: "A deposit or a theft may be seen late. The report lists the doubts and the unknown requests."
      - alert: TallyDepositsWait
        expr: sum without (reason) (tally_reconcile_deposits_waiting{reason!~"rescan|increase"}) > 0
        for: 30m
        labels: { severity: page }
        annotations:
          summary: "Deposits on {{ $labels.chain }} are not credited"
          description: "The report and the log give the reason, and docs/reference/payment-metrics.md its remedy. Do not credit them by hand."
      - alert: TallyDepositReview
        expr: tally_reconcile_reviews > (last_over_time(tally_reconcile_reviews[1d] offset 1h) or 0 * tally_reconcile_reviews)
        labels: { severity: ticket }
        annotations:
          summary: "A deposit needs a review: {{ $labels.cause }}"
          description: "Find it with `tally reconcile deposits`, and follow docs/integrate/deposits.md."
      - alert: TallyDepositWebhookBehind
        expr: tally_reconcile_webhook_oldest_seconds > 900
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Webhook {{ $labels.webhook }} is 15 minutes behind"
          description: "The ledger lacks deposits, which are kept and sent later. The report has the receiver's last answer."
