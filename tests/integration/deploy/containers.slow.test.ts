import { readFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

import { type ContainerHost, GRID_URL, HOST, PATIENT, startContainerHost } from './container-host.ts';
import { BUILD_TIMEOUT_MS, buildImages, SAVE_IMAGES } from './images.ts';
import { expectReadmeJob, type Variables } from './steps.ts';

/** The images and the Compose file under Podman and Docker, each with its default seccomp filter. */

const MANUAL = readFileSync(path.join(ROOT, 'docs/operate/containers.md'), 'utf8');

async function startPodman(host: ContainerHost): Promise<void> {
  await host.startDaemon('podman', 'podman system service --time 0 $DOCKER_HOST');
  // Podman leaves health checks to systemd's timers.
  await host.startDaemon(
    'health',
    'while sleep 2; do podman ps -q --filter health=starting | xargs -rn 1 podman healthcheck run || true; done',
  );
  await host.waitFor('test -e engine.socket');
}

async function startDocker(host: ContainerHost): Promise<void> {
  await host.run('echo {} >daemon.json');
  await host.startDaemon('dockerd', 'dockerd --config-file daemon.json --host $DOCKER_HOST --data-root $PWD/docker-data');
  await host.waitFor('docker info');
  await host.run(`${SAVE_IMAGES} | docker load`);
}

beforeAll(buildImages, BUILD_TIMEOUT_MS);

describe.each([
  ['Podman', startPodman],
  ['Docker', startDocker],
])('%s', (engine, startEngine) => {
  const sandboxOptions = new RegExp(`^\\| ${engine} \\| \`(.*)\``, 'm').exec(MANUAL)?.[1] ?? 'missing';
  let host: ContainerHost;
  const run = (script: string, more: Variables = {}): Promise<string> => host.run(script, { ENGINE: engine.toLowerCase(), ...more });

  beforeAll(async () => {
    host = await startContainerHost(['bin', 'sbin'].map((name) => `${process.env['CORPGRID_DOCKER']}/${name}`));
    await startEngine(host);
  });

  afterEach(async ({ task }) => {
    if (task.result?.state === 'fail')
      console.error(await run('$ENGINE ps -a; for id in $($ENGINE ps -aq); do $ENGINE logs --tail 15 $id 2>&1; done'));
    await run('$ENGINE ps -aq | xargs -r $ENGINE rm --force; $ENGINE volume prune --force');
  });

  afterAll(() => host?.end());

  /** The variables that the first start prints, and the key that it stores. */
  async function loginFrom(container: string): Promise<Variables> {
    await expect.poll(() => run(`$ENGINE logs ${container}`), PATIENT).toContain('Ctrl-C stops it');
    const log = await run(`$ENGINE logs ${container} 2>&1`);
    expect(log).not.toContain('Installing');
    expect(log).not.toContain('cg_');
    const { grids } = JSON.parse(await run(`$ENGINE exec ${container} cat /data/credentials.json`));
    const printed = Array.from(log.matchAll(/export (\w+)=(\S+)/g), ([, name, value]) => [name, value]);
    return { ...Object.fromEntries(printed), CORPGRID_KEY: grids[0].key };
  }

  async function startAgent(login: Variables, options: string, args = '', tokenArgs = ''): Promise<void> {
    await run(
      `export CORPGRID_TOKEN=$(corpgrid tokens create ${tokenArgs} | sed -n 1p)
    $ENGINE ps -aq --filter name=agent | xargs -r $ENGINE rm --force
    $ENGINE run -d --pull never --name agent --network host -e CORPGRID_URL -e CORPGRID_PIN -e CORPGRID_TOKEN ${options} docker.io/library/corpgrid-agent ${args}`,
      login,
    );
    await expect.poll(() => run('$ENGINE logs agent'), PATIENT).toContain(' runs; ');
  }

  it('both images run the README’s job without a download, in the full sandbox and in the grade `own`', async () => {
    await run(`$ENGINE run -d --pull never --name grid --network host -e CORPGRID_PUBLIC_URL=${GRID_URL} docker.io/library/corpgrid`);
    const login = await loginFrom('grid');
    await expect.poll(() => run('$ENGINE ps'), PATIENT).toContain('(healthy)');
    expect(await run(`curl -fsk ${GRID_URL}`)).toContain('<title>');

    await startAgent(login, '');
    expect(await run('$ENGINE logs agent 2>&1')).toContain(sandboxOptions);

    await startAgent(login, sandboxOptions);
    expect(await run('$ENGINE logs agent 2>&1')).toMatch(/"kinds":\[[^\]]*"process"/);
    await expectReadmeJob((script) => run(script, login));
    expect(await run('$ENGINE stop agent >/dev/null; $ENGINE wait agent')).toBe('0');

    await run('corpgrid pools create pods --tenants default', login);
    await startAgent(
      login,
      '--cap-drop all --security-opt no-new-privileges --cpus 1 --memory 4g',
      '--sandbox own',
      '--pool pods --temporary pods',
    );
    await expectReadmeJob((script) => run(script, login));
    expect(await run('$ENGINE exec agent grep Seccomp: /proc/1/status')).toBe('Seccomp:\t2');
    expect(JSON.parse(await run('corpgrid devices --json', login))).toContainEqual(
      expect.objectContaining({ temporary: true, cores: 1, memoryBytes: 4 * 1024 ** 3 }),
    );
  });

  it('the Compose file serves GRID_HOST with a certificate and lines for that name, and runs the README’s job', async () => {
    await run((/^\(umask[^]*?^END$/m.exec(MANUAL)?.[0] ?? 'false').replace('grid.example.com', HOST));
    const compose = `timeout 120 "\${CORPGRID_COMPOSE:-docker-compose}" -f "$ROOT/deploy/compose.yaml" --env-file .env`;
    await run(`${compose} up --no-build --pull never --detach --wait`);

    const login = await loginFrom('corpgrid-coordinator-1');
    const inside = `${compose} exec -T coordinator`;
    expect(await run(`${inside} cat /data/grid/tls/cert.pem >cert.pem; curl -sS --cacert cert.pem ${GRID_URL}/readyz`)).toBe(
      '{"status":"ready","missing":[]}',
    );
    expect(await run(`${inside} corpgrid tokens create`)).toContain(`--url ${GRID_URL} --pin ${login['CORPGRID_PIN']}`);
    expect(JSON.parse(await run(`${inside} corpgrid keys create ann --json`))).toMatchObject({ login: expect.stringContaining(GRID_URL) });
    await startAgent(login, sandboxOptions);
    await expectReadmeJob((script) => run(script, login));
  });
});
