# The same as config-example.json.
distSpecVersion: 1.1.1
storage:
  rootDirectory: /tmp/zot
  # Equal content is kept once.
  dedupe: true
  # A response waits until the content is on stable storage.
  commit: true
  # Content that nothing needs any more is removed an hour later.
  gc: true
  gcDelay: 1h
  gcInterval: 1h
  # Uploads that nobody continues are given up at this age.
  uploadExpiry: 24h
http:
  address: 127.0.0.1
  port: 8080
  # Limits on a single wait, not on a whole request or response.
  readTimeout: 60s
  writeTimeout: 5m
  compat:
    - docker2s2
  limits:
    manifestBytesMax: 4194304
    pageEntriesMax: 10000
    connectionsMax: 8192
    headerReadTimeout: 10s
    keepAliveTimeout: 120s
    drainTimeout: 10s
log:
  level: info
  audit: /tmp/zot-audit.log
