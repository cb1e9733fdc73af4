#!/bin/sh
# Creates the practice market in the current folder, with the commands of docs/guides/founding.md.
set -eu
practice=$(dirname "$0")
exec > /dev/null

gridaccord member keys alpha --address 127.0.0.1:7131 --parties 127.0.0.1:7151
gridaccord member keys beta --address 127.0.0.1:7132
gridaccord member keys gamma --address 127.0.0.1:7133
gridaccord member keys delta --address 127.0.0.1:7134
for name in gamma delta; do echo 'approvers: none' >> $name/member.yaml; done

cp -r "$practice"/*.yaml "$practice/trade.sh" "$practice/../grids" .
gridaccord prepare alpha terms.yaml coast.yaml
gridaccord prepare beta terms.yaml valley.yaml
for name in gamma delta; do gridaccord prepare $name terms.yaml; done
for name in alpha beta gamma delta; do gridaccord assemble $name ./*.part; done
