# Alert rules for Prometheus (`rule_files`). docs/reference/metrics.md explains the metrics. Adjust
# the thresholds to your disks and load.
groups:
  - name: oprc
    rules:
      # An isolated host sees no quorum and no leader although the others serve. OprcHostUnhealthy
      # reports it.
      - alert: OprcNoQuorum
        expr: sum by (instance) (oprc_odgm_groups_without_quorum) > 0 unless on (instance) oprc_odgm_unhealthy{condition="isolated"} > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} leads groups without a quorum"
          description: "Requests to these groups fail with no-quorum. `oprc status` shows which hosts are missing."

      - alert: OprcNoLeader
        expr: sum by (instance) (oprc_odgm_groups_leaderless) > 0 unless on (instance) oprc_odgm_unhealthy{condition="isolated"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} holds groups without a known leader"

      # The median, because one process that is cut off sees no majority either.
      - alert: OprcMajorityLost
        expr: quantile by (job) (0.5, oprc_mesh_partitions_at_risk{risk="no-majority"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions accept no writes, because most of their hosts are unreachable or unhealthy"
          description: "`oprc status` shows the lost hosts. Start them again, or see docs/operate/emergencies.md#recover-from-lost-hosts."

      # A host that restarts within this time causes no alert.
      - alert: OprcNoSpareHost
        expr: max by (job) (oprc_mesh_partitions_at_risk{risk="no-spare"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions accept no writes if one more host is lost"
          description: "`oprc status` shows the lost hosts. Start them again, or add a host."

      - alert: OprcOneCopy
        expr: max by (job) (oprc_mesh_partitions_at_risk{risk="one-copy"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions have one copy, and lose their data with the disk of its host"
          description: "Run at least three hosts, and give each grid at least three replicas."

      # For one backup a day. It also fires if the cluster has never had a backup.
      - alert: OprcBackupOld
        expr: time() - max by (job) (oprc_mesh_last_backup_timestamp_seconds{kind="backup"}) > 26 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No backup was stored in the last 26 hours"
          description: "Run `oprc backup create`, and check the job that should run it each day."

      # A running archiver reports every five minutes. The alert ends after a week, because an
      # archive is optional.
      - alert: OprcArchiveStopped
        expr: time() - max by (job) (oprc_mesh_last_backup_timestamp_seconds{kind="archive"}) > 15 * 60 < 7 * 86400
        labels: { severity: warning }
        annotations:
          summary: "No changes were archived for {{ $value | humanizeDuration }}"
          description: "Later changes cannot be restored. Check the output of `oprc backup archive --follow`."

      # The other conditions have alerts of their own, or end by themselves.
      - alert: OprcHostUnhealthy
        expr: max by (instance, condition) (oprc_odgm_unhealthy{condition!~"storage-failed|disk-full|group-halted|stopping|compiling"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is unhealthy: {{ $labels.condition }}"
          description: "It leads only where no healthier host can. `oprc cluster doctor` names the remedy."

      - alert: OprcUnavailable
        expr: sum(rate(oprc_gateway_calls_total{outcome=~"unavailable|no-quorum"}[5m])) / sum(rate(oprc_gateway_calls_total[5m])) > 0.01
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "More than 1 % of calls fail because no host can run them"

      - alert: OprcErrors
        expr: sum by (class) (rate(oprc_gateway_calls_total{outcome=~"internal|trap|cpu-limit|memory-limit|write-limit|wall-limit|deadline|call-timeout"}[5m])) / sum by (class) (rate(oprc_gateway_calls_total[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "More than 5 % of the calls of class {{ $labels.class }} fail"

      - alert: OprcShedding
        expr: sum by (instance, reason) (rate(oprc_gateway_shed_total[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} rejects requests because of load: {{ $labels.reason }}"

      - alert: OprcPoisoned
        expr: max by (instance) (oprc_odgm_unhealthy{condition="storage-failed"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "The storage of {{ $labels.instance }} failed, and the host no longer serves"
          description: "Its log contains the reason. Check the disk before you restart it."

      - alert: OprcDiskFillsUp
        expr: predict_linear(oprc_odgm_disk_free_bytes[1h], 6 * 3600) < oprc_odgm_disk_reserve_bytes
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "At the rate of the last hour, the disk of {{ $labels.instance }} is full within six hours"
          description: "Delete data, give the host more space, or add a host."

      - alert: OprcDiskLow
        expr: max by (instance) (oprc_odgm_disk_low - ignoring (condition) oprc_odgm_unhealthy{condition="disk-full"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is near its reserve, where the host refuses writes"
          description: "Delete data, give the host more space, or add a host."

      - alert: OprcDiskFull
        expr: max by (instance) (oprc_odgm_unhealthy{condition="disk-full"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full, and the host accepts only reads and deletions"
          description: "Delete data, give the host more space, or add a host."

      - alert: OprcClassAtLimit
        expr: max by (instance) (oprc_odgm_classes_at_limit) > 0
        labels: { severity: warning }
        annotations:
          summary: "A class has reached its limit of stored bytes, waiting messages or outcomes on {{ $labels.instance }}"
          description: "`oprc status` names the class, the limit and the remedy."

      - alert: OprcPartitionHalted
        expr: max by (instance) (oprc_odgm_unhealthy{condition="group-halted"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot apply an entry of {{ $value }} partitions, and no longer serves them"
          description: "`oprc status` shows the partitions and reasons. Start the host with a version that knows the entry."

      - alert: OprcReplicaDiffers
        expr: sum by (instance) (increase(oprc_odgm_quarantines_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Replicas on {{ $labels.instance }} differed from the others and are rebuilt"
          description: "No acknowledged write is lost. If this happens again, test the host's memory and disk."

      - alert: OprcHostRebuilt
        expr: oprc_odgm_rebuilt > 0 unless oprc_odgm_rebuilt offset 1h > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} had a damaged file, and is rebuilt from the others"
          description: "No acknowledged write is lost. Check its disk."

      - alert: OprcReplicasUndecided
        expr: sum by (instance) (oprc_odgm_groups_undecided) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} groups led by {{ $labels.instance }} have replicas that differ, and no majority agrees"
          description: "`oprc status` shows the hosts, and what to do."

      - alert: OprcReplicationLag
        expr: max by (instance, grid) (oprc_odgm_grid_lag_max_entries) > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A replica of grid {{ $labels.grid }} does not catch up with its leader {{ $labels.instance }}"

      - alert: OprcLeadersMove
        expr: sum by (instance) (increase(oprc_odgm_leader_changes_total[15m])) > 3 * sum by (instance) (oprc_odgm_groups)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Groups on {{ $labels.instance }} keep changing their leaders"

      - alert: OprcSlowFsync
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(oprc_odgm_log_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "1 % of the fsyncs on {{ $labels.instance }} take more than 100 ms"

      - alert: OprcInboxOld
        expr: max by (instance) (oprc_odgm_inbox_oldest_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A message on {{ $labels.instance }} has been ready to run for more than a minute"
          description: "Running tasks and waiting workflows do not count, but tasks that wait because of `tasks_max` do."

      - alert: OprcMessagesFailing
        expr: sum by (instance) (increase(oprc_host_message_attempts_total{result="retried"}[10m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Messages on {{ $labels.instance }} have been failing for half an hour"
          description: "Later messages of their senders wait. `oprc work ls CLASS --state retrying` lists them with their last errors."

      - alert: OprcDeadLetters
        expr: sum by (instance) (increase(oprc_host_message_attempts_total{result="dead"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Messages on {{ $labels.instance }} became dead letters, or paused their workflows"
          description: "`oprc work ls CLASS --state dead-letter` lists them with their last errors."

      - alert: OprcWorkflowPaused
        expr: sum(oprc_odgm_paused_workflows) > 0
        labels: { severity: warning }
        annotations:
          summary: "Workflows are paused"
          description: "`oprc work ls CLASS --state paused` lists them with their last errors. After a fix, `oprc work retry CLASS` continues them."

      - alert: OprcTurnNotFinished
        expr: max by (instance) (oprc_odgm_object_locks_oldest_seconds) > 120
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A turn on {{ $labels.instance }} has held its object for more than two minutes"
          description: "Later calls of the object wait or fail. `oprc work ls CLASS --kind lock` shows why the turn is not finished."

      - alert: OprcTlsNotReloaded
        expr: increase(oprc_gateway_tls_reloads_total{result="failed"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot load its new TLS files"
