# For `zot apply examples/projects.yaml`, with a registry that runs config-projects.json.
roles:
  - name: publisher
    description: Pushes new tags, and moves none
    actions: [read, create]

projects:
  - name: team-a
    description: The shop and its services
    visibility: internal
    quota: 100GB
    members:
      - user: alice
        role: owner
      - user: bob
        role: developer
      - group: contractors
        role: publisher
        repositories: ["web/**"]
    immutableTags:
      - tags: ["v*"]
    retention:
      - keepTags:
          - patterns: ["^v"]
          - mostRecentlyPushedCount: 20
    robots:
      # Get its secret with `zot robot rotate team-a ci`.
      - name: ci
        scopes:
          - actions: [read, create, update]
