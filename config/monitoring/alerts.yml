# Alert rules for Prometheus, which scrapes /actuator/prometheus of every node. The job may have any name:
# it is recognised by `event_loop_lag_seconds`, which every node reports. Other jobs raise no alert.
groups:
  - name: app-framework
    rules:
      - alert: NodeDown
        expr: >-
          up == 0 and on (job)
          (last_over_time(event_loop_lag_seconds[1d]) or last_over_time(ALERTS{alertname="NodeDown"}[1h]))
        for: 1m
        annotations: {summary: "{{ $labels.instance }} does not respond"}
      - alert: NoNodeScraped
        expr: >-
          (group by (job) (last_over_time(event_loop_lag_seconds[1d])) unless on (job) up)
          or absent_over_time(event_loop_lag_seconds[1d])
        for: 5m
        annotations: {summary: "all nodes{{ with $labels.job }} of the job {{ . }}{{ end }} are gone, or are not scraped"}
      - alert: NoMajority
        expr: cluster_has_leader == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} knows no leader, so changes of databases and members are refused"
          command: af cluster status
      - alert: NoSpareNode
        expr: cluster_tolerates < 1 and cluster_nodes >= 3
        for: 15m
        annotations:
          summary: "the next node that fails stops the decisions of the cluster"
          command: af cluster status
      - alert: LeaderChangesOften
        expr: increase(cluster_elections_total[1h]) > 5
        annotations: {summary: "the network or the disks of the voting nodes are slow"}
      - alert: ClockDiffers
        expr: abs(cluster_clock_offset_seconds) > 5
        for: 1m
        annotations:
          summary: "the clock of {{ $labels.member }} is off by {{ $value | humanizeDuration }}"
          command: af cluster status
      - alert: EventLoopBlocked
        expr: event_loop_lag_seconds > 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} answers late; its log has the line of code that blocks it"
      - alert: ServerErrors
        expr: >-
          sum by (instance) (rate(http_server_requests_seconds_count{outcome="SERVER_ERROR"}[5m]))
          > 0.05 * sum by (instance) (rate(http_server_requests_seconds_count[5m]))
          and on (instance) event_loop_lag_seconds
        for: 5m
        annotations: {summary: "more than 5 % of the requests to {{ $labels.instance }} fail; its log has the reasons"}
      - alert: RequestsWaitForThreads
        expr: http_server_threads_queued > 0
        for: 5m
        annotations: {summary: "handlers without async use all threads of {{ $labels.instance }} (server.threads.max)"}
      - alert: ManyOpenFiles
        expr: process_open_fds > 10000 and on (job, instance) event_loop_lag_seconds
        for: 15m
        annotations: {summary: "{{ $labels.instance }} has {{ $value }} open files"}
      - alert: ComponentDown
        expr: health_status{status=~"DOWN|OUT_OF_SERVICE"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.component }} of {{ $labels.instance }} is {{ $labels.status }}; see /actuator/health"
      - alert: DiskAlmostFull
        expr: disk_free_bytes < 0.1 * disk_total_bytes and on (job, instance) event_loop_lag_seconds
        for: 5m
        annotations: {summary: "{{ $labels.path }} of {{ $labels.instance }} has {{ $value | humanize }}B left"}
  - name: app-framework-data
    rules:
      - alert: DiskFillsUp
        expr: >-
          predict_linear(disk_free_bytes[6h], 4 * 86400) < 0 and disk_free_bytes < 0.4 * disk_total_bytes
          and on (job, instance) event_loop_lag_seconds
        for: 1h
        annotations: {summary: "{{ $labels.path }} of {{ $labels.instance }} will be full within four days"}
      - alert: TableGrowsFast
        expr: database_table_rows > 2 * database_table_rows offset 1d and database_table_rows > 1e6
        for: 1h
        annotations: {summary: "table {{ $labels.table }} of {{ $labels.instance }} has doubled within a day"}
      - alert: TableEmptied
        expr: database_table_rows == 0 and database_table_rows offset 1h > 0
        for: 15m
        annotations: {summary: "table {{ $labels.table }} of {{ $labels.instance }} has no rows any more"}
      - alert: SlowCommits
        expr: rate(database_commit_seconds_sum[5m]) > 0.7
        for: 15m
        annotations:
          summary: "commits take {{ $value | humanizePercentage }} of the time of {{ $labels.instance }}; send larger batches"
      - alert: EngineMemoryAlmostFull
        expr: database_memory_used_bytes > 0.9 * database_memory_max_bytes
        for: 30m
        annotations:
          summary: "the tables of {{ $labels.instance }} outgrow database.memory-limit, so queries use the disk"
      - alert: LargeWriteAheadLog
        expr: database_log_size_bytes > 512e6
        for: 15m
        annotations: {summary: "checkpoints of {{ $labels.instance }} fail, so a start after a crash will take long"}
      - alert: SourceStale
        expr: database_source_age_seconds > 2 * database_source_interval_seconds + 300
        for: 1m
        annotations:
          summary: "table {{ $labels.table }} of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind its source"
      - alert: FeedStuck
        expr: feed_lag_seconds > 900
        annotations: {summary: "files or messages wait for feed {{ $labels.feed }} of {{ $labels.instance }}"}
      - alert: FeedLeavesOutData
        expr: increase(feed_refused_total[1h]) + increase(feed_dropped_total[1h]) > 0
        annotations: {summary: "feed {{ $labels.feed }} of {{ $labels.instance }} has refused or dropped data"}
      - alert: BackupFails
        expr: backup_overdue > 0
        for: 15m
        annotations: {summary: "backups of {{ $labels.instance }} fail; its log has the reason"}
      - alert: BackupLate
        expr: backup_lag_seconds > 3600
        annotations: {summary: "a backup of {{ $labels.instance }} was due {{ $value | humanizeDuration }} ago"}
      - alert: DeadLetters
        expr: max by (job, target) (messages_dead) > 0
        annotations: {summary: "{{ $value }} durable events could not be delivered to {{ $labels.target }}"}
