version: 1
name: container
environment:
  image: alpine:3.22
workdir: false
run: [cat, /etc/os-release]
