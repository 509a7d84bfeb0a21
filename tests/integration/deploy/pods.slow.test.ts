import { existsSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';

import { MIB } from '#contract/primitives.ts';
import { MEMORY_HOGS } from '#tests/support/memory-hogs.ts';

import { type ContainerHost, GRID_URL, HOST, startContainerHost } from './container-host.ts';
import { BUILD_TIMEOUT_MS, buildImages } from './images.ts';
import { NODE_PROGRAMS, startKubernetes } from './kubernetes-node.ts';
import { expectReadmeJob, type Variables } from './steps.ts';

/** The chart's coordinator, autoscaler and agents as pods, under a kubelet and containerd. The tests continue one another. */

const CHART = `$ROOT/deploy/helm --wait --timeout 2m --set image=corpgrid:test,url=${GRID_URL}`;
/**
 * cgroup v1 kills single processes. There the pod is shown these files of v2, so that the agent expects the whole container to be killed,
 * and the test requires that the kernel kills nothing.
 */
const IMITATED = existsSync('/sys/fs/cgroup/cgroup.controllers') ? {} : { 'memory.oom.group': 1, 'memory.max': 3072 * MIB };
let host: ContainerHost;
let login: Variables = {};
const run = (script: string, more: Variables = {}): Promise<string> => host.run(script, { ...login, ...more });

async function installCoordinator(): Promise<void> {
  await run(`cat >grid.env <<END
DATABASE_URL=postgres://corpgrid:password@${HOST}/corpgrid
REDIS_URL=redis://${HOST}
S3_ENDPOINT=http://${HOST}:3900
S3_REGION=garage
S3_BUCKET=corpgrid
S3_ACCESS_KEY_ID=GK$(openssl rand -hex 12)
S3_SECRET_ACCESS_KEY=$(openssl rand -hex 32)
CORPGRID_SECRETS_KEY=$(openssl rand -base64 32)
END
    serve() { kubectl run --overrides '{"spec": {"hostNetwork": true}}' "$@"; }
    serve postgres --image postgres:18 --env POSTGRES_USER=corpgrid --env POSTGRES_PASSWORD=password
    serve redis --image redis:7 -- redis-server
    serve s3 --image corpgrid-s3:test --env GARAGE_RPC_SECRET=$(openssl rand -hex 32) $(sed -n 's/^S3_/--env &/p' grid.env)`);
  await host.waitFor(`kubectl exec postgres -- pg_isready -h ${HOST} && kubectl exec s3 -- garage bucket info corpgrid | grep GK`);
  await run(`kubectl create secret generic grid --from-env-file grid.env
    helm install grid ${CHART},coordinators.secret=grid,coordinators.replicas=1,coordinators.pod.hostNetwork=true`);
  login = {
    CORPGRID_URL: GRID_URL,
    CORPGRID_KEY: await run('kubectl exec deploy/grid -- corpgrid keys recover'),
    CORPGRID_PIN: /_PIN=(\S+)/.exec(await run('kubectl logs deploy/grid'))?.[1] ?? '',
  };
}

/** The pool and the namespace have the sandbox's name. */
async function installAutoscaler(sandbox: string, level: string): Promise<void> {
  const agents = {
    sandbox,
    pool: sandbox,
    secret: 'key',
    image: 'corpgrid-agent:test',
    max: 1,
    resources: { requests: { cpu: '100m' }, limits: { cpu: 2, memory: '3Gi' } },
    volumes: [{ name: 'imitated', configMap: { name: 'imitated' } }],
    volumeMounts: Object.keys(IMITATED).map((subPath) => ({ name: 'imitated', subPath, mountPath: `/sys/fs/cgroup/${subPath}` })),
  };
  writeFileSync(path.join(host.folder, 'values.json'), JSON.stringify({ agents }));
  const literals = Object.entries(IMITATED).map(([name, value]) => `--from-literal ${name}=${value}`);
  await run(`corpgrid pools create ${sandbox} --tenants default
    kubectl create namespace ${sandbox}
    kubectl label namespace ${sandbox} pod-security.kubernetes.io/enforce=${level}
    kubectl config set-context --current --namespace ${sandbox}
    kubectl create configmap imitated ${literals.join(' ')}
    key=$(corpgrid keys create ${sandbox} --role autoscaler --pool ${sandbox})
    kubectl create secret generic key --from-literal CORPGRID_KEY=$key --from-literal CORPGRID_PIN=$CORPGRID_PIN
    helm install pods ${CHART} --values values.json`);
}

beforeAll(async () => {
  await buildImages();
  host = await startContainerHost(NODE_PROGRAMS);
  await startKubernetes(host);
  await installCoordinator();
}, BUILD_TIMEOUT_MS);

afterEach(async ({ task }) => {
  if (task.result?.state === 'fail') console.error(await run('kubectl get pods,events; kubectl logs -l app.kubernetes.io/name || true'));
});

afterAll(() => host?.end());

describe.each([
  ['own', 'restricted'],
  ['full', 'privileged'],
])('with agents.sandbox=%s at the Pod Security level %s', (sandbox, level) => {
  const inAgent = (script: string): Promise<string> =>
    run('kubectl exec $(kubectl get jobs -o name) -- sh -c "$INSIDE"', { INSIDE: script });

  beforeAll(() => installAutoscaler(sandbox, level));
  afterAll(() => run('helm uninstall pods --wait; kubectl delete jobs --all --cascade=foreground'));

  it('the autoscaler starts a pod, which runs the README’s job', async () => {
    await expectReadmeJob(run);
    expect(JSON.parse(await run('corpgrid devices --json'))).toContainEqual(
      expect.objectContaining({ temporary: true, cores: 2, memoryBytes: 2560 * MIB }),
    );
  });

  it('a shard that fills the pod’s memory ends alone, before the kernel kills anything', async () => {
    const neighbour = run(`corpgrid run --no-workdir --memory 256M -- perl -e '$| = 1; $SIG{USR1} = sub { print "survived"; exit };
      $kept = "x"; $kept x= 240 << 20; $0 = "neighbour"; sleep'`).catch(String);
    const pid = await host.waitFor('pgrep -x neighbour');
    for (const [name, HOG] of Object.entries(MEMORY_HOGS)) {
      const output = await run('corpgrid run --clean --no-workdir --memory 2304M -- python3 -c "$HOG" 2>&1 || true', { HOG });
      expect.soft(output, name).toContain('exceeded its memory limit');
      expect.soft(await inAgent('cd /sys/fs/cgroup; cat memory.events || cat memory/memory.oom_control'), name).toMatch(/^oom_kill 0$/m);
    }
    // Where the kernel kills single processes, it must prefer shards, although the kubelet has raised the agent's score.
    expect.soft(Number(await run(`cat /proc/${pid}/oom_score_adj`))).toBeGreaterThan(Number(await inAgent('cat /proc/1/oom_score_adj')));
    await run(`kill -USR1 ${pid}`);
    expect(await neighbour).toBe('survived');
  });
});
