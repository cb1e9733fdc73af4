# Alert rules for Prometheus. Add this file to `rule_files` in prometheus.yml.
groups:
  - name: gridaccord
    rules:
      - alert: GridAccordNodeDown
        expr: up{job="gridaccord"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} does not answer: start the node"}
      - alert: GridAccordChainStalled
        expr: gridaccord_healthy == 0 unless gridaccord_awaits_seat == 1
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.chain }} has no new blocks on {{ $labels.instance }}: `gridaccord status` says why"}
      - alert: GridAccordRenewalDue
        expr: gridaccord_alerts{kind=~"certificate|authority"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "the {{ $labels.kind }} of {{ $labels.instance }} expires within 60 days: see `gridaccord status`"}
      - alert: GridAccordClientRenewalDue
        # If the node's certificate is due too, the node has an alert, and one renewal covers all.
        expr: >
          gridaccord_certificate_end_timestamp_seconds{holder=~"gateway|auditor"} - time() < 14 * 86400
          unless ignoring (holder) gridaccord_certificate_end_timestamp_seconds{holder="node"} - time() < 60 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "the {{ $labels.holder }} certificate of {{ $labels.instance }} expires within 14 days: renew it with `gridaccord tls`"}
      - alert: GridAccordBackupDue
        expr: time() - gridaccord_last_backup_timestamp_seconds > 2 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has no backup of the last two days: run `gridaccord backup`"}
      - alert: GridAccordAlert
        expr: gridaccord_alerts{kind=~"hung|token|clock|silent|halted|statements|gateway|unit|no_schedule|excluded|shortage|offers|parent|collateral_used_up|frozen|false_hub|convicted"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} has the alert {{ $labels.kind }}: `gridaccord status` names the remedy"}
      - alert: GridAccordAlert
        expr: gridaccord_alerts{kind!~"certificate|authority|hung|token|clock|silent|halted|statements|gateway|unit|no_schedule|excluded|shortage|offers|parent|collateral_used_up|frozen|false_hub|convicted"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has the alert {{ $labels.kind }}: `gridaccord status` names the remedy"}
      - alert: GridAccordDebtNearLimit
        expr: max by (region, asset) (gridaccord_region_debt / gridaccord_region_limit) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.region }} owes over 80 % of its limit: settle what `gridaccord bank statement` lists"}
      - alert: GridAccordPeerMissing
        expr: gridaccord_peer_connected == 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has no connection to {{ $labels.peer }}"}
      - alert: GridAccordPaymentInDoubt
        expr: gridaccord_escrows_in_doubt > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "a payment from {{ $labels.chain }} waits for the hub: does the hub have new blocks?"}
      - alert: GridAccordMisconduct
        expr: increase(gridaccord_peer_faults_total[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "a validator of {{ $labels.chain }} broke the rules: look for `peer fault` in the log"}
