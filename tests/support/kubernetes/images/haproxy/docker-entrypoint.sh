#!/bin/sh
# Runs HAProxy in the foreground in master-worker mode, and any other command unchanged.
case $1 in
    haproxy) shift ;;
    -*) ;;
    *) exec "$@" ;;
esac
exec haproxy -W -db "$@"
