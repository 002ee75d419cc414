# The variants that replace `registry:2` and `registry:3`: they have their entry point, paths, user and defaults, and read their settings.
#
#   docker build -f deploy/Dockerfile -t localhost/zot .
#   docker build -t localhost/zot:distribution2 deploy/distribution
#   docker build -t localhost/zot:distribution3 --build-arg RELEASE=3 deploy/distribution
#
# deploy/release makes a smaller image without Docker. It reads the lines from USER to HEALTHCHECK here.
ARG IMAGE=localhost/zot
FROM $IMAGE
# Distribution runs as root, so its volumes belong to root. Any other user works too.
USER 0:0
# Release 2 reads /etc/docker/registry/config.yml, and release 3 /etc/distribution/config.yml. With the link, a file that is mounted at either path
# replaces the default one. Health checks of Distribution's containers use wget and nc.
RUN apt-get update \
    && apt-get install -y --no-install-recommends busybox \
    && rm -rf /var/lib/apt/lists/* \
    && install -d /etc/docker/registry \
    && ln -s docker/registry /etc/distribution \
    && ln -s /usr/local/bin/zot /bin/registry \
    && ln -s busybox /bin/wget \
    && ln -s busybox /bin/nc
COPY entrypoint.sh /
WORKDIR /
VOLUME /var/lib/registry
EXPOSE 5000
ENTRYPOINT ["registry"]
CMD ["serve", "/etc/distribution/config.yml"]
# Distribution's image has none, and the command may name another configuration.
HEALTHCHECK NONE
# The variants differ only in this file.
ARG RELEASE=2
COPY default$RELEASE.yml /etc/docker/registry/config.yml
