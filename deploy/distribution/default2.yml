# The defaults of registry:2. REGISTRY_* variables override these settings. To replace them, mount your own config.yml here.
version: 0.1
storage:
  filesystem:
    rootdirectory: /var/lib/registry
http:
  addr: :5000
  headers:
    X-Content-Type-Options: [nosniff]
