apiVersion: v2
name: corpgrid
description: CorpGrid's coordinators, and agents that run as Jobs while there is work
version: 0.6.0
appVersion: 0.6.0
kubeVersion: '>=1.30.0-0'
