# The images of the coordinator and the agent (docs/operate/containers.md). Build them from the root of a clone:
#   docker build -f deploy/Dockerfile -t corpgrid .
#   docker build -f deploy/Dockerfile -t corpgrid-agent --target agent .
FROM docker.io/library/node:26-bookworm AS build
WORKDIR /src
COPY . .
RUN mkdir /out && npm pack --loglevel warn --pack-destination /out && rm -rf node_modules ~/.npm

FROM docker.io/library/node:26-bookworm-slim AS base
# The Helm chart's autoscaler uses curl and jq.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl jq tini && rm -rf /var/lib/apt/lists/*
# With a mount instead of a copy, Podman 4.3 reuses the layer of an older version.
COPY --from=build /out /usr/src
RUN npm install --global /usr/src/corpgrid-*.tgz && npm cache clean --force
RUN install -d -o node -g node -m 700 /data && install -d -o node -g node /var/cache/corpgrid
# A volume on /data must not hide the programs that the images include.
ENV CORPGRID_CACHE_DIR=/var/cache/corpgrid

FROM base AS agent
RUN apt-get update && apt-get install -y --no-install-recommends bubblewrap libgomp1 python3 python3-venv && rm -rf /var/lib/apt/lists/*
USER node
# Otherwise every new container would download these.
RUN node /usr/local/lib/node_modules/corpgrid/dist/agent/builds/install-tool.main.js uv && ls $CORPGRID_CACHE_DIR/uv-*/.complete \
    && corpgrid engines install cpu && rm -rf $CORPGRID_CACHE_DIR/mamba ~/.npm
VOLUME /data
ENTRYPOINT ["tini", "-s", "--", "corpgrid", "agent", "--dedicated", "--state", "/data/agent"]

FROM base AS coordinator
USER node
RUN node -e "import('/usr/local/lib/node_modules/corpgrid/dist/runtime/database/embedded/binaries.js').then((m) => m.findBinaries())" \
    && rm -rf ~/.npm
ENV CORPGRID_CREDENTIALS=/data/credentials.json
VOLUME /data
EXPOSE 7070
HEALTHCHECK --start-period=60s CMD curl -fsk https://127.0.0.1:7070/healthz || curl -fs http://127.0.0.1:7070/healthz || exit 1
ENTRYPOINT ["tini", "-s", "--", "corpgrid"]
CMD ["up", "--data", "/data/grid", "--listen", "0.0.0.0"]
