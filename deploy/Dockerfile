# The image of a coordinator. Build it from the root of a clone: docker build -f deploy/Dockerfile -t corpgrid .
FROM node:24-bookworm AS build
WORKDIR /src
COPY . .
RUN mkdir /out && npm pack --pack-destination /out

FROM node:24-bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl && rm -rf /var/lib/apt/lists/*
RUN --mount=from=build,source=/out,target=/out npm install --global /out/corpgrid-*.tgz && npm cache clean --force
RUN install -d -o node -g node -m 700 /data
USER node
ENV CORPGRID_CREDENTIALS=/data/credentials.json CORPGRID_CACHE_DIR=/data/cache
VOLUME /data
EXPOSE 7070
HEALTHCHECK --start-period=60s CMD curl -fsk https://127.0.0.1:7070/healthz || curl -fs http://127.0.0.1:7070/healthz || exit 1
ENTRYPOINT ["corpgrid"]
CMD ["up", "--data", "/data/grid", "--listen", "0.0.0.0", "--tls", "auto"]
