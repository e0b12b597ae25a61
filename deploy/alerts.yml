# Alert rules for Prometheus. Each says what it costs if nobody looks, and what to do first. The nodes are scraped as job
# "tally" (docs/operate/monitoring.md).
groups:
  - name: tally
    rules:
      - alert: TallyNodeDown
        expr: up{job="tally"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "One node more away, and keys may have too few signers. Look at the node's log; `tally node status` says what the others see."
      - alert: TallyNoSignature
        expr: time() - max(tally_last_signature_timestamp_seconds) > 1800 and sum(rate(tally_calls_total{method=~"Sign|BatchSign|eth_sign.*|personal_sign"}[10m])) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Clients ask, and nothing has been signed for half an hour"
          description: "See which refusals grow (`Refusals by reason and rule` on the dashboard)."
      - alert: TallyTokenDown
        expr: tally_hsm_up == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The {{ $labels.token }} token of {{ $labels.instance }} does not sign"
          description: "`tally hsm status` says why. A node does not try a refused PIN again by itself."
      - alert: TallyTokenHangs
        expr: tally_hsm_hung > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} workers of the {{ $labels.token }} token of {{ $labels.instance }} hang in a call"
      - alert: TallyTokenErrors
        expr: sum by (instance, operation, outcome) (rate(tally_hsm_calls_total{outcome!="ok"}[5m])) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.operation }} ends in {{ $labels.outcome }}"
      - alert: TallyModuleRestarts
        expr: increase(tally_hsm_restarts_total[1h]) > 3
        labels: { severity: ticket }
        annotations:
          summary: "The module's process of {{ $labels.instance }} was replaced {{ $value }} times in an hour"
      - alert: TallyPeerBlamed
        expr: increase(tally_blame_total[10m]) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} attributes a failure to {{ $labels.peer }}"
          description: "A message did not check, which no honest node sends: `tally node status` shows bans, the log the check. Silence is counted apart."
      - alert: TallyPeerAway
        expr: tally_peer_reachable == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} does not reach {{ $labels.peer }}"
      - alert: TallyPeerFenced
        expr: tally_peer_fenced == 1 or tally_recovering == 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }}: a node showed less than it had shown before"
          description: "It was restored from an older copy. Read `docs/runbooks/restore.md` before anything else."
      - alert: TallyStillLearning
        expr: tally_learning == 1
        for: 30m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is a new machine and still does not vote"
          description: "The cluster may not survive another loss. `tally node status` shows whom it waits for; see `docs/operate/state-sync.md`."
      - alert: TallyBan
        expr: tally_bans > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has banned a peer for a key, for good"
          description: "The peer failed a check that no honest node fails, and may be after the key. Read `docs/runbooks/bans.md`."
      - alert: TallyChecksCutOff
        expr: tally_interrupted_checks > 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} went down {{ $value }} times while it checked messages of {{ $labels.peer }}"
          description: "Power cuts under load do that to all peers alike. If it is one peer, or nothing else explains it, somebody may be crashing the node for its secrets: read `docs/runbooks/bans.md`. `tally key refresh` resets the count."
      - alert: TallyChecksNearBound
        expr: tally_interrupted_checks >= 12 < 16
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} will soon stop signing with {{ $labels.peer }} for a key"
          description: "It blocks the peer after 16 interrupted checks. `tally node status` names the key; read `docs/runbooks/bans.md`, then run `tally key refresh`."
      - alert: TallyPeerBlocked
        expr: tally_interrupted_checks >= 16
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} no longer signs with {{ $labels.peer }} for a key"
          description: "Too many checks were interrupted. `tally node status` names the key; read `docs/runbooks/bans.md`, then run `tally key refresh`."
      - alert: TallyShareLost
        expr: max by (node) (tally_shares_lost) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} has lost its shares of {{ $value }} keys"
          description: "They sign without it, and each share more that is lost may be the last. `tally node status` says which keys, why, and who can still sign; `tally key repair` mends it."
      - alert: TallyKeyAtRisk
        expr: max(tally_keys_by_signers{signers="last"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} keys have only just enough signers"
          description: "One node more away, and nothing is signed with them; one share more lost, and they are gone. `tally node status` names them."
      - alert: TallyKeyWithoutSigners
        expr: max(tally_keys_by_signers{signers="none"}) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} keys have too few signers, as a node sees it: nothing is signed with them"
          description: "`tally node status` says who is missing. Bring back a node that is away before anything else is changed."
      - alert: TallyCertificateEnds
        expr: (tally_certificate_end_timestamp_seconds > 0) - time() < 30 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: the certificate of a {{ $labels.whose }} ends in {{ $value | humanizeDuration }}"
          description: "Whoever's certificate has expired is refused at once, on open connections too. `tally node status` names it. If yours live for less than 30 days, change the number."
      - alert: TallyBundleEnds
        expr: (tally_bundle_end_timestamp_seconds > 0) - time() < 7 * 86400
        labels: { severity: page }
        annotations:
          summary: "The policy bundle of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "Nothing is signed afterwards. Have the admins sign the next one, and count its wait."
      - alert: TallyRenewalAtRisk
        expr: max_over_time(tally_peer_reachable[1d]) == 0 and tally_peer_reachable == 0 and tally_peer_reachable offset 1d and on (instance) ((tally_bundle_end_timestamp_seconds > 0) - time() < 14 * 86400)
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.peer }} has been away for a day, and the policy bundle of {{ $labels.instance }} ends within 14 days"
          description: "The next bundle may need its vote. Bring it back, or replace it: docs/operate/nodes.md."
      - alert: TallyFrozen
        expr: tally_freezes > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} freezes are in force at {{ $labels.instance }}"
      - alert: TallyNotBackedUp
        expr: tally_backups_missing > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} shares or keys of {{ $labels.instance }} are not backed up"
          description: "`tally recovery status` says which, and why."
      - alert: TallyBackupMedium
        expr: tally_backup_faults > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "The medium for backups of {{ $labels.instance }} has a fault"
          description: "While it takes no files, no key is made or refreshed."
      - alert: TallyHomeBackupLags
        expr: tally_home_backup_lag_seconds > 60
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The backup of KEKs and cards at {{ $labels.instance }} is {{ $value }} seconds behind"
          description: "Newer cards would be lost with the machine. `tally recovery status` says why."
      - alert: TallyHomeBackupOutdated
        expr: tally_home_backup_outdated > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "The backup of cards at {{ $labels.instance }} may still hold deleted ones"
          description: "Its pages are not rewritten yet. `tally recovery status` says why."
      - alert: TallyOldBackups
        expr: tally_backups_old > 0
        for: 7d
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has had old backups for a week"
          description: "t of one epoch still give the key: `tally recovery prune`."
      - alert: TallyRecoveryKeyShared
        expr: tally_recovery_key_shared > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has the recovery key of another node"
          description: "One group of custodians can open several shares. Give each node its own key, then refresh."
      - alert: TallyDrillDue
        expr: time() - tally_drill_passed_timestamp_seconds > 92 * 86400 and tally_backups_needed > 0
        for: 1d
        labels: { severity: ticket }
        annotations:
          summary: "No drill has opened the backups of {{ $labels.instance }} for a quarter"
          description: "Run `tally recovery drill` with its custodians."
      - alert: TallyDrillFailed
        expr: tally_drill_failed == 1
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "The last drill of {{ $labels.instance }} has failed or was stopped"
          description: "Its report names the files. Mend them, and drill again."
      - alert: TallyClockOff
        expr: abs(tally_peer_clock_offset_seconds) > 2
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The clocks of {{ $labels.instance }} and {{ $labels.peer }} are {{ $value }} s apart"
          description: "Times of validity and of limits go by each node's own clock."
      - alert: TallySheds
        expr: sum by (instance, caller) (rate(tally_calls_shed_total[5m])) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} sheds calls of a {{ $labels.caller }}"
      - alert: TallySlow
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(tally_call_seconds_bucket{method=~"Sign|eth_sign.*|personal_sign"}[5m]))) > 2
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "One signature in a hundred at {{ $labels.instance }} takes more than 2 s"
          description: "The dashboard says which stage."
      - alert: TallySlowDisk
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(tally_commit_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Steps of {{ $labels.instance }} take more than 250 ms to become durable"
      - alert: TallyBundlesDiffer
        expr: max(tally_bundle_version) != min(tally_bundle_version)
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Nodes decide by different policy bundles"
      - alert: TallySinkBehind
        expr: tally_sink_lag_seconds > 600
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Events of {{ $labels.instance }} do not reach sink {{ $labels.sink }}"
          description: "`tally node status` has its last fault. Nothing is lost."
      - alert: TallySinkPaused
        expr: tally_sink_paused == 1
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} no longer tries sink {{ $labels.sink }}"
          description: "Mend it, and send the node SIGHUP. It goes on where it stopped."
      - alert: TallyReloadFailed
        expr: tally_reload_failed == 1
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} was told to reload and kept what it had"
          description: "`tally node status` says what is wrong with the new files."
