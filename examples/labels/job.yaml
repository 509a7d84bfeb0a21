# One model-labelled line of JSON for each document.
version: 1
name: labels
run: [python3, label.py, '{file}']
shards:
  each: documents/*.txt
network: { grid: true }
limits: { memoryMiB: 256, timeoutSeconds: 600 }
