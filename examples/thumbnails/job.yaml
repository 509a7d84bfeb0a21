# One thumbnail for each clip. README.md has the command that generates the clips.
version: 1
name: thumbnails
run: mkdir thumbs && ffmpeg -nostdin -loglevel error -i {file} -vf thumbnail,scale=320:-2 -frames:v 1 thumbs/{stem}.jpg
shards:
  each: clips/*.mp4
workdir: false # a shard needs only its clip
outputs: [thumbs/*]
limits: { memoryMiB: 1024, timeoutSeconds: 300 }
