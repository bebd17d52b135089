#!/bin/sh
# Fences an unchanged supervisorctl, through a proxy with supervisor.yaml.
fencing-proxy run --url http://127.0.0.1:8080 --scope /groups/web -- supervisorctl -s {url} restart web
