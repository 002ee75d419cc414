#!/bin/sh
# Commands that were written for `registry:2` call this path.
exec registry "$@"
