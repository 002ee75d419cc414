# The tools that deploy/release, deploy/publish and tests/release call, as far as Debian 12 lacks them. Their versions decide on the bytes of a release.
# signing-tools pins three of them by checksum too.
#
#   micromamba create -f deploy/release.d/tools.yml && micromamba activate zot-release
name: zot-release
channels: [conda-forge]
dependencies:
  - actionlint=1.7.12
  - cosign=3.0.4
  - kubernetes-helm=4.2.0
  - libdeflate=1.26
  - oras=1.2.3
  - shellcheck=0.11.0
  - syft=1.44.0
