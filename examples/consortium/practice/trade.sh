#!/bin/sh
# Trades one hour of 1 January 2030 on the practice market, and waits for its bills:  sh trade.sh 01:00
# docs/guides/trade.md explains the steps.
set -eu
start=2030-01-01T$1
exec > /dev/null

offer() {
  sed "s/^start:.*/start: ${start}Z/" "$2-offers.yaml" > offers.yaml
  gridaccord submit "$1" sealed_offers offers.yaml --chain "$2"
  gridaccord submit "$1" interval_target "{\"start\": \"${start}Z\", \"duration_s\": 3600}" --chain "$2"
  gridaccord submit "$1" open_offers offers.yaml --chain "$2"
}

offer alpha coast
offer beta valley
until gridaccord bills beta 2> /dev/null | grep "^$start"; do sleep 1; done
