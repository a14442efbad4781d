apiVersion: v2
name: atoll
description: A multi-tenant database that speaks the Redis protocol, keeps its data on disk, and fails over by itself
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.26.0-0"
keywords: [redis, database, multi-tenant]
sources: [https://github.com/atolldb/atoll]
