import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, afterEach, beforeAll, expect, it, onTestFinished, vi } from 'vitest';

import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';
import { plainDebian } from '#tests/support/plain-machine.ts';

import { background, type Background, CLI, expectReadmeJob, sh, type Variables, writeScript } from './steps.ts';

/** The images and the Compose file under Podman. Builds reach the package sources; containers run in a network namespace without any route out. */

const HOST = '192.0.2.1';
const URL = `https://${HOST}:7070`;
const PATIENT = { timeout: 60_000, interval: 1_000 };
const MANUAL = readFileSync(path.join(ROOT, 'docs/operate/containers.md'), 'utf8');
const SANDBOX_OPTIONS = /^\| Podman \| `(.*)`/m.exec(MANUAL)?.[1] ?? 'missing';
const STAND_INS = {
  debian: ['library/debian:bookworm-slim'],
  node: ['library/node:24-bookworm', 'library/node:24-bookworm-slim'],
  redis: ['library/redis:7'],
  postgres: ['library/postgres:18'],
  garage: ['dxflrs/garage:v2.2.0'],
};
const folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-podman-'));
const env = {
  ROOT,
  PATH: `${folder}:${process.env['PATH']}`,
  CONTAINERS_CONF: `${folder}/containers.conf`,
  DOCKER_HOST: `unix://${folder}/podman.socket`,
  DOCKER_CONFIG: folder,
};
let network: Background;
const run = (script: string, more: Variables = {}): Promise<string> =>
  sh(`nsenter -n -t ${network.pid} bash -ec "$SCRIPT"`, folder, { ...env, ...more, SCRIPT: script });

beforeAll(async () => {
  // The layers are kept for the next run. crun refuses hybrid cgroups, and Podman's default limits may exceed the machine's.
  const store = path.join(CACHE_FOLDER, 'podman-store');
  writeScript(
    folder,
    'podman',
    `exec ${process.env['CORPGRID_PODMAN'] ?? '/usr/bin/podman'} --root ${store} --runroot /run/corpgrid-podman --tmpdir /run/corpgrid-podman/tmp --storage-driver overlay "$@"`,
  );
  writeScript(folder, 'corpgrid', `exec ${CLI} "$@"`);
  writeFileSync(path.join(folder, 'config.json'), '{}');
  writeFileSync(
    env.CONTAINERS_CONF,
    `[containers]\ndefault_ulimits = ["nofile=8192:8192", "nproc=4096:4096"]\nlog_driver = "k8s-file"\ninit_path = "/usr/bin/catatonit"
[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "file"
[network]\nnetwork_backend = "netavark"\nnetwork_config_dir = "${folder}/networks"\n`,
  );
  network = background([
    'unshare',
    '--net',
    'sh',
    '-ec',
    `ip link set lo up; ip address add ${HOST} dev lo; echo ready; exec sleep infinity`,
  ]);
  await vi.waitFor(() => expect(network.output()).toContain('ready'), PATIENT);
  const build = 'podman build --pull-never --format docker --network host --ulimit nofile=8192:8192 --ulimit nproc=4096:4096';
  const standIns = Object.entries(STAND_INS).map(
    ([stage, names]) =>
      `${build} -f ${import.meta.dirname}/stand-ins.Containerfile --target ${stage} ${names.map((name) => `-t docker.io/${name}`).join(' ')} context`,
  );
  await sh(
    `podman image exists localhost/plain || tar -c -C ${plainDebian()}/ --exclude ./opt/node . | podman import -q - localhost/plain
    if ! podman image exists docker.io/${STAND_INS.garage[0]}; then
      micromamba create -qy --always-copy -p "$PWD/context/node" --override-channels -c conda-forge nodejs=24
      cp /etc/ssl/certs/ca-certificates.crt context/authorities.crt
      cp "$(command -v "\${CORPGRID_GARAGE:-garage}")" context/garage
      ${standIns.join('\n')}
    fi
    echo "ssl_verify: /usr/local/share/ca-certificates/authorities.crt" >condarc
    cd "$ROOT"
    ${build} -f deploy/Dockerfile -t corpgrid -t docker.io/library/corpgrid-coordinator .
    ${build} -f deploy/Dockerfile -t corpgrid-agent --target agent -v ${folder}/condarc:/etc/conda/.condarc:ro .
    ${build} -t docker.io/library/corpgrid-s3 deploy/garage
    # An interrupted build leaves its container behind.
    podman ps --all --external --quiet | xargs -r podman rm --force
    podman image prune --force --filter until=2h`,
    folder,
    env,
  );
}, 1_800_000);

afterEach(async ({ task }) => {
  if (task.result?.state === 'fail')
    console.error(await run('podman ps -a; for id in $(podman ps -aq); do podman logs --tail 15 $id 2>&1; done'));
  await run('podman rm --all --force --time 0; podman volume prune --force');
});

afterAll(async () => {
  await network.stop();
  rmSync(folder, { recursive: true });
});

/** The variables that the first start prints. */
async function loginFrom(container: string): Promise<Variables> {
  await expect.poll(() => run(`podman logs ${container}`), PATIENT).toContain('Ctrl-C stops it');
  const log = await run(`podman logs ${container} 2>&1`);
  expect(log).not.toContain('Installing');
  return Object.fromEntries(Array.from(log.matchAll(/export (\w+)=(\S+)/g), ([, name, value]) => [name, value]));
}

async function startAgent(login: Variables, options: string, args = '', tokenArgs = ''): Promise<void> {
  await run(
    `export CORPGRID_TOKEN=$(corpgrid tokens create ${tokenArgs} | sed -n 1p)
    podman run -d --replace --name agent --network host -e CORPGRID_URL -e CORPGRID_PIN -e CORPGRID_TOKEN ${options} corpgrid-agent ${args}`,
    login,
  );
  await expect.poll(() => run('podman logs agent'), PATIENT).toContain(' runs; ');
}

it('both images run the README’s job without a download, in the full sandbox and in the grade `own`', async () => {
  await run(`podman run -d --name grid --network host -e CORPGRID_PUBLIC_URL=${URL} corpgrid`);
  const login = await loginFrom('grid');
  expect(await run(`podman healthcheck run grid; curl -fsk ${URL}`)).toContain('<title>');

  await startAgent(login, '');
  expect(await run('podman logs agent 2>&1')).toContain(SANDBOX_OPTIONS);

  await startAgent(login, SANDBOX_OPTIONS);
  expect(await run('podman logs agent 2>&1')).toMatch(/"kinds":\[[^\]]*"process"/);
  await expectReadmeJob((script) => run(script, login));
  expect(await run('podman stop agent >/dev/null; podman wait agent')).toBe('0');

  await run('corpgrid pools create pods --tenants default', login);
  await startAgent(
    login,
    '--cap-drop all --security-opt no-new-privileges --cpus 1 --memory 4g',
    '--sandbox own',
    '--pool pods --temporary pods',
  );
  await expectReadmeJob((script) => run(script, login));
  expect(JSON.parse(await run('corpgrid devices --json', login))).toContainEqual(
    expect.objectContaining({ temporary: true, cores: 1, memoryBytes: 4 * 1024 ** 3 }),
  );
});

it('the Compose file serves GRID_HOST with a certificate and lines for that name, and runs the README’s job', async () => {
  const engine = background(['nsenter', '-n', '-t', `${network.pid}`, 'podman', 'system', 'service', '--time', '0', env.DOCKER_HOST], {
    env,
  });
  // Podman leaves health checks to systemd's timers.
  const checks = background(['sh', '-c', 'while sleep 2; do podman ps -q | xargs -rn 1 podman healthcheck run; done'], { env });
  onTestFinished(async () => void (await Promise.all([engine.stop(), checks.stop()])));
  await expect.poll(() => existsSync(`${folder}/podman.socket`)).toBe(true);
  await run((/^\(umask[^]*?^END$/m.exec(MANUAL)?.[0] ?? 'false').replace('grid.example.com', HOST));
  const compose = `timeout 120 "\${CORPGRID_COMPOSE:-docker-compose}" -f "$ROOT/deploy/compose.yaml" --env-file .env`;
  await run(`${compose} up --no-build --pull never --detach --wait`);
  await checks.stop();

  const login = await loginFrom('corpgrid-coordinator-1');
  const inside = `${compose} exec -T coordinator`;
  expect(await run(`${inside} cat /data/grid/tls/cert.pem >cert.pem; curl -sS --cacert cert.pem ${URL}/readyz`)).toBe(
    '{"status":"ready","missing":[]}',
  );
  expect(await run(`${inside} corpgrid tokens create`)).toContain(`--url ${URL} --pin ${login['CORPGRID_PIN']}`);
  expect(JSON.parse(await run(`${inside} corpgrid keys create ann --json`))).toMatchObject({ login: expect.stringContaining(URL) });
  await startAgent(login, SANDBOX_OPTIONS);
  await expectReadmeJob((script) => run(script, login));
});
