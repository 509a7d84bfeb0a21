# Alert rules for Prometheus (docs/operate/monitoring.md). They expect the scrape job to be named `corpgrid`.
# Every coordinator reports the totals of the whole grid, so those are aggregated with `max`.
groups:
  - name: corpgrid
    rules:
      - alert: CorpGridCoordinatorDown
        expr: up{job="corpgrid"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          description: The coordinator is down, has lost its database, or refuses the API key of Prometheus. Check /readyz.
      - alert: CorpGridDependencyUnavailable
        expr: corpgrid_missing{part!="presence"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is not ready: {{ $labels.part }}.'
          description: /readyz gives the cause. `disk` means that the disk of the data folder is full.
      - alert: CorpGridRedisUnavailable
        expr: corpgrid_missing{part="presence"} == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot reach Redis.'
          description: The coordinator keeps working. Check Redis and REDIS_URL.
      - alert: CorpGridQueueStalled
        expr: max by (job) (corpgrid_shards{state="pending"}) > 0 and max by (job) (corpgrid_jobs{state="running"} + ignoring (state) corpgrid_jobs{state="queued"}) > 0 and max by (job) (corpgrid_leases) == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Shards are pending, but no device is running any.
          description: '`corpgrid jobs JOB --why` gives the reason.'
      - alert: CorpGridJobWaitsLong
        expr: max by (job, tenant) (corpgrid_longest_wait_seconds) > 1800
        labels: { severity: warning }
        annotations:
          summary: A job of {{ $labels.tenant }} has run nothing for over 30 minutes.
          description: '`corpgrid usage --now` shows who uses the grid, and `corpgrid jobs JOB --why` gives the reason.'
      - alert: CorpGridNoDevices
        expr: max by (job) (corpgrid_devices{state="present"}) == 0 and max by (job) (corpgrid_devices{state="absent"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: No device is available.
          description: '`corpgrid devices` shows when each was last connected.'
      - alert: CorpGridModelReplicaFailed
        expr: max by (job) (corpgrid_model_replicas{state="failed"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} model replicas have failed.'
          description: '`corpgrid models` names the models and devices.'
      - alert: CorpGridMessagesSetAside
        expr: max by (job, tenant, deployment) (corpgrid_deployment_set_aside_messages) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} messages of the deployment {{ $labels.deployment }} of {{ $labels.tenant }} are set aside.'
          description: '`corpgrid deployments show NAME` has their errors. After a fix, run `corpgrid deployments retry NAME --all`.'
      - alert: CorpGridActorsCrashing
        expr: delta(corpgrid_actor_restarts[10m]) > 3
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.protocol }} actors on {{ $labels.instance }} keep crashing.'
          description: The coordinator's log has the errors.
      - alert: CorpGridCoordinatorOverloaded
        expr: corpgrid_messages_queued > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has {{ $value }} queued actor messages.'
          description: '`corpgrid actors` shows which mailboxes are long.'
      - alert: CorpGridDiskShort
        expr: corpgrid_disk_free_bytes / corpgrid_disk_bytes < 0.1 and corpgrid_disk_free_bytes < 5 * 2 ^ 30
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} is nearly full.
          description: Delete finished jobs and run `corpgrid objects sweep`, or enlarge the disk.
      - alert: CorpGridInodesShort
        expr: corpgrid_disk_free_inodes / corpgrid_disk_inodes < 0.1 and corpgrid_disk_free_inodes < 100000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} has few inodes left.
          description: Each stored file takes one. Delete finished jobs and run `corpgrid objects sweep`, or enlarge the disk.
      - alert: CorpGridDiskFillsUp
        expr: corpgrid_disk_remaining_seconds < 14 * 86400
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} will have no {{ $labels.resource }} left within two weeks.
          description: Set a retention or delete finished jobs, or enlarge the disk.
      - alert: CorpGridSweepFailed
        expr: max by (job) (corpgrid_sweep_failed) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The last sweep has failed, so old jobs and unused files may stay.
          description: '`corpgrid doctor` gives the cause.'
      - alert: CorpGridBackupOverdue
        expr: corpgrid_backup_age_seconds > 2 * 86400 or corpgrid_backup_failed == 1
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: The last backup of {{ $labels.instance }} has failed, or is over two days old.
          description: '`corpgrid doctor` gives the cause.'
      - alert: CorpGridCertificateEnds
        expr: corpgrid_certificate_remaining_seconds < 28 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The TLS certificate of {{ $labels.instance }} ends within 28 days.
          description: Renew the certificate in the file of --tls-cert.
