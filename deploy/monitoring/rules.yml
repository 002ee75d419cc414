# Alerts for Prometheus. Each says what it means and what to do. Check changes with `promtool check rules`.
groups:
  - name: zot
    rules:
      - alert: ZotProcessDown
        expr: up{job="zot"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          action: Check its log and restart it. With shared storage, the other nodes serve its repositories meanwhile.

      - alert: ZotDoctorProblem
        expr: max by (check) (zot_doctor_findings{severity="problem"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The health check {{ $labels.check }} has found a problem"
          action: Run `zot doctor`, or open the Operations page. Both name the cause, the consequence and the next step.

      - alert: ZotFailsRequests
        expr: sum(rate(zot_http_requests_total{code=~"5.."}[5m])) / sum(rate(zot_http_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of all requests fail"
          action: Search the gateway logs for `request failed`, which names the cause. Then check the storage services.

      - alert: ZotOverloaded
        expr: histogram_quantile(0.9, sum by (le, resource) (rate(zot_queue_wait_seconds_bucket{class=~"pull|push", resource!="upstream_copies"}[5m]))) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Requests wait {{ $value | humanizeDuration }} in the queue {{ $labels.resource }}"
          action: Find the top consumers on the dashboard or the Operations page. Stop a runaway client, or add capacity.

      - alert: ZotHasNoLeader
        expr: min(zot_cluster_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader"
          action: A quorum (more than half of the nodes) must run and reach each other. Run `zot cluster status` on each, and start those that are missing.

      - alert: ZotNodeMissing
        expr: max(zot_cluster_members{state="down"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} cluster nodes are down"
          action: Restart them, or remove them with `zot cluster remove`, so that the cluster survives the loss of the next one.

      - alert: ZotDiskFull
        expr: min by (instance, directory) (zot_disk_free_bytes / zot_disk_size_bytes) < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.directory }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
          action: >-
            Pushes fail when it is full. Run `zot gc plan` to see what can be removed, add retention policies, or enlarge the disk. A blob cache has
            already released its space, so something else is filling its disk.

      - alert: ZotStoreFails
        expr: sum by (store) (rate(zot_store_errors_total[5m])) / sum by (store) (rate(zot_store_call_seconds_count[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.store }} fail"
          action: Check that the service is up and responds in time. The logs name the calls that failed after all retries.

      - alert: ZotSecondWriter
        expr: max by (store) (zot_store_second_writer) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Another registry uses the bucket or the database of {{ $labels.store }}"
          action: >-
            The logs name its host and process. Stop it, and give it its own bucket and its own database. Until then, garbage collection is
            paused.

      - alert: ZotJobFails
        expr: >-
          max by (name) (zot_job_last_run_timestamp_seconds{result="failed"})
          > (max by (name) (zot_job_last_run_timestamp_seconds{result!="failed"}) or 0 * max by (name) (zot_job_last_run_timestamp_seconds))
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} has been failing for an hour"
          action: Its last error is in the node logs. Until it works, space may not be freed.

      - alert: ZotConfigReloadFails
        expr: max by (instance, part) (zot_config_reload_failed) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not applied its changed configuration ({{ $labels.part }})"
          action: >-
            Its log names the cause. Until you correct the file, the old settings stay in use, also the permissions that it revokes. Check that
            the file is complete before a restart, which applies it as it is.

      - alert: ZotRetentionHeld
        expr: sum by (instance, store) (zot_retention_held_repositories) > 0
        labels: {severity: warning}
        annotations:
          summary: "Retention is on hold in {{ $value }} repositories of {{ $labels.store }}: it would remove most tags, or a rule is faulty"
          action: Run `zot retention plan` to see them. Correct the policy in `storage.retention` or in the project, or run `zot retention confirm CONFIG REPOSITORY` if it is right.

      - alert: ZotUseSourceSilent
        expr: max by (job) (zot_use_sources{state="silent"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Retention is paused, because {{ $value }} sources do not report their images in use"
          action: Run `zot in-use sources`, and check their reporters. Remove a source that is gone with `zot in-use remove-source NAME`.

      - alert: ZotRunningImageMissing
        expr: max by (job) (zot_use_missing_images) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Images are running, but no longer pullable"
          action: Run `zot in-use sources` to see them. Restore or push them again before their workloads move to other machines.

      - alert: ZotCopiesFail
        expr: sum by (registry) (zot_copies_failing) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Scheduled sync from {{ $labels.registry }} is failing"
          action: Run `zot sync status` on each node, which shows the repositories and the cause. Until it works, the mirrored images go stale.

      - alert: ZotReplicationBehind
        expr: max by (site) (zot_replication_waiting_seconds) > 900
        labels: {severity: warning}
        annotations:
          summary: "Replication to {{ $labels.site }} lags by {{ $value | humanizeDuration }}"
          action: Run `zot replication status` on each node, which shows the repositories and the cause. Until the changes arrive, only this site has them.

      - alert: ZotReplicationFails
        expr: max by (site) (zot_replication_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Replication with {{ $labels.site }} is failing"
          action: Run `zot replication status` on each node, which shows the cause. Until it works, the two sites may have different images.

      - alert: ZotUpstreamLimit
        expr: min by (registry) (zot_upstream_requests_left / zot_upstream_requests_limit) < 0.1
        labels: {severity: warning}
        annotations:
          summary: "The rate limit of {{ $labels.registry }} is almost used up"
          action: Give `extensions.sync` credentials for that upstream with a higher rate limit, or a longer `manifestCheckInterval`.
