import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';
import { plainDebian } from '#tests/support/plain-machine.ts';

import { sh, writeScript } from './steps.ts';

const STAND_INS = {
  debian: ['library/debian:bookworm-slim'],
  node: ['library/node:26-bookworm', 'library/node:26-bookworm-slim'],
  redis: ['library/redis:7'],
  postgres: ['library/postgres:18'],
  garage: ['dxflrs/garage:v2.2.0'],
};
const IMAGES = ['corpgrid', 'corpgrid-coordinator', 'corpgrid-agent', 'corpgrid-s3', 'redis:7', 'postgres:18'];

export const BUILD_TIMEOUT_MS = 1_800_000;
/** A command that writes the built images to stdout, for another engine. */
export const SAVE_IMAGES = `podman save --quiet --multi-image-archive ${IMAGES.map((name) => `docker.io/library/${name}`).join(' ')}`;

/** Writes a `podman` command to the folder. */
export function configurePodman(folder: string): void {
  // The layers are kept for the next run. crun refuses hybrid cgroups, and Podman's default limits may exceed the machine's.
  const store = path.join(CACHE_FOLDER, 'podman-store');
  writeScript(
    folder,
    'podman',
    `export CONTAINERS_CONF=${folder}/containers.conf
    exec ${process.env['CORPGRID_PODMAN'] ?? '/usr/bin/podman'} --root ${store} --runroot /run/corpgrid-podman --tmpdir /run/corpgrid-podman/tmp --storage-driver overlay "$@"`,
  );
  writeFileSync(
    path.join(folder, 'containers.conf'),
    `[containers]\ndefault_ulimits = ["nofile=8192:8192", "nproc=4096:4096"]\nlog_driver = "k8s-file"\ninit_path = "/usr/bin/catatonit"
[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "file"
[network]\nnetwork_backend = "netavark"\nnetwork_config_dir = "${folder}/networks"\n`,
  );
}

/** Builds the images of `deploy/` with Podman. The builds reach the package sources. */
export async function buildImages(): Promise<void> {
  using temporary = mkdtempDisposableSync(path.join(tmpdir(), 'corpgrid-images-'));
  const folder = temporary.path;
  configurePodman(folder);
  const build = 'podman build --pull-never --format docker --network host --ulimit nofile=8192:8192 --ulimit nproc=4096:4096';
  const standIns = Object.entries(STAND_INS).map(
    ([stage, names]) =>
      `${build} -f ${import.meta.dirname}/stand-ins.Containerfile --target ${stage} ${names.map((name) => `-t docker.io/${name}`).join(' ')} context`,
  );
  await sh(
    `podman image exists localhost/plain || tar -c -C ${plainDebian()}/ --exclude ./opt/node . | podman import -q - localhost/plain
    if ! podman image exists docker.io/${STAND_INS.garage[0]}; then
      micromamba create -qy --always-copy -p "$PWD/context/node" --override-channels -c conda-forge nodejs=26
      cp /etc/ssl/certs/ca-certificates.crt context/authorities.crt
      cp "$(command -v "\${CORPGRID_GARAGE:-garage}")" context/garage
      ${standIns.join('\n')}
    fi
    echo "ssl_verify: /usr/local/share/ca-certificates/authorities.crt" >condarc
    cd "$ROOT"
    ${build} -f deploy/Dockerfile -t docker.io/library/corpgrid -t docker.io/library/corpgrid-coordinator .
    ${build} -f deploy/Dockerfile -t docker.io/library/corpgrid-agent --target agent -v ${folder}/condarc:/etc/conda/.condarc:ro .
    ${build} -t docker.io/library/corpgrid-s3 deploy/garage
    # An interrupted build leaves its container behind.
    podman ps --all --external --quiet | xargs -r podman rm --force
    podman image prune --force --filter until=2h`,
    folder,
    { ROOT, PATH: `${folder}:${process.env['PATH']}` },
  );
}
