#!/bin/registry --interpret
# shellcheck shell=sh
# Commands that were written for `registry:2` call this path. The first line starts the registry without a shell, which would drop
# variables such as REGISTRY_HTTP_HEADERS_Access-Control-Allow-Origin. The last line is for `sh /entrypoint.sh`.
exec registry "$@"
