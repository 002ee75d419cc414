apiVersion: v2
name: zot
description: A registry for container images, as one process or as a cluster. Takes the values of zot's own chart.
type: application
version: 0.4.0
# The tag of the image.
appVersion: 0.4.0
annotations:
  # The repository of the image. deploy/release replaces it, and adds `trivyTag`, the tag of the larger image.
  image: localhost/zot
