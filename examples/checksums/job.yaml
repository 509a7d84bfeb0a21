# Uploads a program from this machine, and runs it to compute the SHA-256 of each page in docs/.
version: 1
name: checksums
kind: process
module: /usr/bin/sha256sum # any Linux executable, or a script with a #! line
shards:
  files: { root: ../../docs, include: ['**/*.md'], each: true }
limits: { memoryMiB: 64, timeoutSeconds: 60, outputMiB: 1 }
