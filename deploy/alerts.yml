# Prometheus alert rules. Descriptions give the impact and the first step to take. The rules assume the scrape job
# "tally" (docs/operate/monitoring.md).
groups:
  - name: tally
    rules:
      - alert: TallyNodeDown
        expr: up{job="tally"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "If another node fails, keys may have too few signers. Check the node's log, and run `tally node status` to see what its peers report. If the node responds there, only its helper process is down."
      - alert: TallyStorageFails
        expr: tally_health_findings{severity="critical",kind=~"data_deleted|disk_full|disk_hung|store_failing"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot use its store: {{ $labels.kind }}"
          description: "The node refuses requests with STORAGE, and its cards and HSM keys are unavailable. `tally node status` shows the remedy."
      # These two rules cover every kind of health finding that has no rule of its own.
      - alert: TallyUnhealthy
        expr: tally_health_findings{severity="critical",kind!~"log_witness|data_deleted|disk_full|disk_hung|store_failing|bundle_expiry|fenced|state_sync|hsm|hsm_redundancy|peer_banned|peer_blocked|key_signers|reload_failed|sink|backup|unreachable"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has a problem: {{ $labels.kind }}"
          description: "`tally node status` shows the details and the remedy."
      - alert: TallyHealthWarning
        expr: tally_health_findings{severity="warning",kind!~"bundle_expiry|fenced|state_sync|hsm|hsm_redundancy|peer_banned|peer_blocked|key_signers|reload_failed|sink|backup|unreachable"} > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has a warning: {{ $labels.kind }}"
          description: "`tally node status` shows the details, the date and the remedy."
      - alert: TallyNoSignature
        expr: time() - max(tally_last_signature_timestamp_seconds) > 1800 and sum(rate(tally_calls_total{method=~"Sign|BatchSign|eth_sign.*|personal_sign"}[10m])) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Signing requests are arriving, but nothing has been signed for 30 minutes"
          description: "Check which errors are increasing in the dashboard panel `Denials and errors by reason and rule`."
      - alert: TallyTokenDown
        expr: tally_hsm_up == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The {{ $labels.token }} HSM of {{ $labels.instance }} cannot sign"
          description: "Run `tally hsm status` for the cause. A node does not retry a rejected PIN automatically."
      - alert: TallyTokenHangs
        expr: tally_hsm_hung > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} workers are stuck in calls to the {{ $labels.token }} HSM of {{ $labels.instance }}"
      - alert: TallyTokenErrors
        expr: sum by (instance, operation, outcome) (rate(tally_hsm_calls_total{outcome!="ok"}[5m])) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: HSM operation {{ $labels.operation }} is failing with {{ $labels.outcome }}"
      - alert: TallyModuleRestarts
        expr: increase(tally_hsm_restarts_total[1h]) > 3
        labels: { severity: ticket }
        annotations:
          summary: "The hsmd process of {{ $labels.instance }} restarted {{ $value }} times in an hour"
      - alert: TallyPeerBlamed
        expr: increase(tally_blame_total[10m]) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} attributes a failure to {{ $labels.peer }}"
          description: "A protocol message failed verification, which an honest peer never causes. `tally node status` shows bans, and the log names the failed check. Timeouts are counted separately."
      - alert: TallyPeerAway
        expr: tally_peer_reachable == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}"
      - alert: TallyPeerFenced
        expr: tally_peer_fenced == 1 or tally_recovering == 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }}: a node's state has been rolled back"
          description: "The node was restored from an older copy. Read `docs/runbooks/restore.md` before you take any action."
      - alert: TallyStillLearning
        expr: tally_learning == 1
        for: 30m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has not finished state sync and cannot vote"
          description: "The cluster may not survive another node failure. `tally node status` shows which peers the node is waiting for. See `docs/operate/nodes.md`."
      - alert: TallyBan
        expr: tally_bans > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has banned a peer for a key; the ban does not expire"
          description: "The peer failed a check that honest nodes always pass, and may be trying to extract the key. Read `docs/runbooks/bans.md`."
      - alert: TallyChecksCutOff
        expr: tally_interrupted_checks > 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} went down {{ $value }} times while verifying messages from {{ $labels.peer }}"
          description: "Power failures under load raise this count for all peers. If only one peer is affected, or there is no other explanation, an attacker may be crashing the node to extract its secrets: read `docs/operate/upgrades.md#interrupted-checks`. `tally key refresh` resets the count."
      - alert: TallyChecksNearBound
        expr: tally_interrupted_checks >= 12 < 16
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} will soon stop signing with {{ $labels.peer }} for a key"
          description: "It blocks the peer after 16 interrupted checks. `tally node status` names the key; read `docs/operate/upgrades.md#interrupted-checks`, then run `tally key refresh`."
      - alert: TallyPeerBlocked
        expr: tally_interrupted_checks >= 16
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} no longer signs with {{ $labels.peer }} for a key"
          description: "Too many checks were interrupted. `tally node status` names the key; read `docs/operate/upgrades.md#interrupted-checks`, then run `tally key refresh`."
      - alert: TallyShareLost
        expr: max by (node) (tally_shares_lost) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.node }} has lost its shares of {{ $value }} keys"
          description: "These keys now depend on the other nodes, and losing another share may make them unusable. `tally node status` shows the keys, the cause and the remaining signers. Run `tally key repair`."
      - alert: TallyKeyAtRisk
        expr: max(tally_keys_by_signers{signers="last"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} keys have no spare signer"
          description: "These keys stop signing if another node becomes unreachable, and may be lost if another share is lost. `tally node status` lists them."
      - alert: TallyKeyWithoutSigners
        expr: max(tally_keys_by_signers{signers="none"}) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "A node reports that {{ $value }} keys have too few signers to sign"
          description: "`tally node status` shows the missing signers. Bring unreachable nodes back before you change anything else."
      - alert: TallyCertificateEnds
        expr: (tally_certificate_end_timestamp_seconds > 0) - time() < 30 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: a {{ $labels.whose }} TLS certificate expires in {{ $value | humanizeDuration }}"
          description: "An expired TLS certificate is rejected immediately, even on open connections. `tally node status` identifies it. If your certificates are valid for less than 30 days, lower this threshold."
      - alert: TallyBundleEnds
        expr: (tally_bundle_end_timestamp_seconds > 0) - time() < 8 * 86400
        labels: { severity: page }
        annotations:
          summary: "The policy bundle of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Signing stops when the bundle expires. Have the admins run `tally policy renew`, unless `tally policy status` shows a scheduled renewal."
      - alert: TallyRenewalAtRisk
        expr: max_over_time(tally_peer_reachable[1d]) == 0 and tally_peer_reachable == 0 and tally_peer_reachable offset 1d and on (instance) ((tally_bundle_end_timestamp_seconds > 0) - time() < 14 * 86400)
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.peer }} has been unreachable for a day, and the policy bundle of {{ $labels.instance }} expires within 14 days"
          description: "The next bundle may need this peer's vote. Bring the peer back or replace it. See `docs/runbooks/replace-node.md`."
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
          description: "`tally recovery status` lists them and shows the cause."
      - alert: TallyBackupMedium
        expr: tally_backup_faults > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "The backup directory of {{ $labels.instance }} has a fault"
          description: "Keys cannot be created or refreshed while the directory is not writable."
      - alert: TallyHomeBackupLags
        expr: tally_home_backup_lag_seconds > 60
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The backup of KEKs and cards at {{ $labels.instance }} is {{ $value }} seconds behind"
          description: "Recently stored cards would be lost if the machine failed. Run `tally recovery status` for the cause."
      - alert: TallyHomeBackupOutdated
        expr: tally_home_backup_outdated > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "The card backup of {{ $labels.instance }} may still contain deleted cards"
          description: "The backup pages have not been rewritten yet. Run `tally recovery status` for the cause."
      - alert: TallyForwardInDoubt
        expr: increase(tally_forwards_total{outcome="in_doubt"}[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} sent cards to {{ $labels.processor }} and got no response"
          description: "These cards may have been charged. Follow docs/runbooks/forward-in-doubt.md."
      - alert: TallyOldBackups
        expr: tally_backups_old > 0
        for: 7d
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has had obsolete backups for a week"
          description: "A threshold of shares from one old epoch can still reconstruct the key. Run `tally recovery prune`."
      - alert: TallyRecoveryKeyShared
        expr: tally_recovery_key_shared > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} uses the same recovery key as another node"
          description: "One group of custodians can decrypt several shares. Give each node its own recovery key, then refresh the shares."
      - alert: TallyDrillDue
        expr: time() - tally_drill_passed_timestamp_seconds > 92 * 86400 and tally_backups_needed > 0
        for: 1d
        labels: { severity: ticket }
        annotations:
          summary: "The backups of {{ $labels.instance }} have not passed a recovery drill for three months"
          description: "Run `tally recovery drill` with the node's custodians."
      - alert: TallyDrillFailed
        expr: tally_drill_failed == 1
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "The last recovery drill of {{ $labels.instance }} failed or was interrupted"
          description: "The drill report lists the affected files. Fix them and repeat the drill."
      - alert: TallyClockOff
        expr: abs(tally_peer_clock_offset_seconds) > 2
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The clocks of {{ $labels.instance }} and {{ $labels.peer }} are {{ $value }} s apart"
          description: "Each node uses its own clock for validity periods and velocity limits."
      - alert: TallySheds
        expr: sum by (instance, caller) (rate(tally_calls_shed_total[5m])) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is overloaded and is shedding {{ $labels.caller }} calls"
      - alert: TallySlow
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(tally_call_seconds_bucket{method=~"Sign|eth_sign.*|personal_sign"}[5m]))) > 2
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "The p99 signing latency of {{ $labels.instance }} is above 2 s"
          description: "The dashboard shows the latency of each stage."
      - alert: TallySlowDisk
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(tally_commit_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "The p99 commit latency of {{ $labels.instance }} is above 250 ms"
      - alert: TallyBundlesDiffer
        expr: max(tally_bundle_version) != min(tally_bundle_version)
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Nodes have different active policy bundles"
      - alert: TallySinkBehind
        expr: tally_sink_lag_seconds > 600
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Event delivery from {{ $labels.instance }} to sink {{ $labels.sink }} is lagging"
          description: "`tally node status` shows the sink's last error. No events are lost."
      - alert: TallySinkPaused
        expr: tally_sink_paused == 1
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has paused delivery to sink {{ $labels.sink }}"
          description: "Fix the sink and send SIGHUP to the node. Delivery resumes where it stopped."
      - alert: TallyLogWitnessAlarm
        expr: tally_log_witness_alarm == 1
        labels: { severity: page }
        annotations:
          summary: "Log witness {{ $labels.sink }} has seen another audit log of {{ $labels.instance }}"
          description: "The node may have been restored, or its log rewritten. Follow docs/runbooks/log-witness-alarm.md."
      # TallyHealthWarning and TallyUnhealthy report an archive that is unreachable or damaged.
      - alert: TallyArchiveBehind
        expr: tally_archive_behind_entries > 50000
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "The archive of {{ $labels.instance }} is more than three segments behind its audit log"
          description: "Run `tally archive status`, and follow docs/runbooks/archive-faults.md. The node keeps signing."
      - alert: TallyArchiveRewritten
        expr: increase(tally_archive_rewrites_total[1d]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "The archive of {{ $labels.instance }} lost or changed a segment, which the node wrote again"
          description: "Find the cause before it affects a dropped segment; see docs/runbooks/archive-faults.md."
      - alert: TallyReloadFailed
        expr: tally_reload_failed == 1
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} failed to reload and is using its previous configuration"
          description: "`tally node status` shows the errors in the new files."
