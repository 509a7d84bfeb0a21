import { randomBytes, randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { parseAllDocuments } from 'yaml';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { startGarage } from '#tests/support/garage-server.ts';
import { startPostgres15 } from '#tests/support/postgres-15.ts';
import { startRedis } from '#tests/support/redis-server.ts';

import { background, type Background, CLI, expectReadmeJob, sh, type Variables, writeScript } from './steps.ts';

/**
 * The chart on a real API server with its controllers, RBAC and Pod Security. There is no kubelet: the test runs each pod's arguments and
 * variables as a process on loopback. The tests continue one another.
 */

interface Pod {
  metadata: { name: string; namespace: string };
  spec: { containers: [{ args: string[]; env?: { name: string; value?: string }[]; envFrom: [{ secretRef: { name: string } }] }] };
}

const PATIENT = { timeout: 90_000, interval: 1_000 };
/** The pods' addresses. */
const [ONE, TWO] = ['127.0.80.1', '127.0.80.2'];
const URL = `https://${ONE}:7070`;
const CHART = `${ROOT}/deploy/helm --set image=corpgrid,url=${URL}`;
const AGENTS = `${CHART} -n agents --set agents.pool=pods,agents.secret=key,agents.image=corpgrid-agent,agents.max=1,agents.idleExit=5s`;
const folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-kubernetes-'));
const env = {
  PATH: `${folder}:${process.env['CORPGRID_KUBERNETES']}:${process.env['PATH']}`,
  KUBECONFIG: `${folder}/config`,
  HOME: folder,
};
const started = new AsyncDisposableStack();
let port: number;
let login: Variables;

const run = (script: string, more: Variables = {}): Promise<string> => sh(script, folder, { ...env, ...more });
const start = (command: string[], more: Variables = {}): Background =>
  started.adopt(background(command, { cwd: folder, env: { ...env, ...more } }), (each) => each.stop('SIGKILL'));
const get = async <T>(what: string): Promise<T> => JSON.parse(await run(`kubectl get -o json ${what}`)) as T;

async function podOf(component: string, count = 1): Promise<Pod> {
  let pods: Pod[] = [];
  const list = async (): Promise<Pod[]> =>
    (pods = (await get<{ items: Pod[] }>(`pods -A -l app.kubernetes.io/component=${component}`)).items);
  await expect.poll(list, PATIENT).toHaveLength(count);
  return pods[0] as Pod;
}

async function containerOf({ metadata, spec }: Pod): Promise<{ args: string[]; variables: Variables }> {
  const [{ args, env: entries = [], envFrom }] = spec.containers;
  const secret = `-n ${metadata.namespace} secret/${envFrom[0].secretRef.name}`;
  await run(`kubectl wait --for create ${secret}`);
  const { data } = await get<{ data: Variables }>(secret);
  const variables = Object.fromEntries(Object.entries(data).map(([name, value]) => [name, atob(value)]));
  for (const { name, value } of entries) if (value !== undefined) variables[name] = value;
  return { args, variables };
}

async function startAutoscaler(values: string): Promise<Background> {
  await run(
    `helm upgrade --install pods ${AGENTS} ${values}; kubectl -n agents create token pods-autoscaler >token; echo agents >namespace`,
  );
  const { data } = await get<{ data: Variables }>('-n agents configmap pods-autoscaler');
  for (const [name, text] of Object.entries(data)) writeFileSync(path.join(folder, name), text);
  const { args, variables } = await containerOf(await podOf('autoscaler'));
  return start(['corpgrid', ...args], {
    ...variables,
    KUBERNETES_SERVICE_HOST: '127.0.0.1',
    KUBERNETES_SERVICE_PORT: `${port}`,
    SERVICE_ACCOUNT_FOLDER: folder,
  });
}

const report = ({ metadata }: Pod, status: object): Promise<string> =>
  run(`kubectl -n agents patch pod ${metadata.name} --subresource status -p '${JSON.stringify({ status })}'`);
const expectNoJob = async (): Promise<void> =>
  await expect.poll(() => run('kubectl -n agents get jobs,pods,secrets -o name'), PATIENT).not.toContain('pods-agent-');

beforeAll(async () => {
  writeScript(folder, 'corpgrid', `exec ${CLI} "$@"`);
  const freeUrl = async (): Promise<string> => `http://127.0.0.1:${await choosePort(realHost(), null)}`;
  const [etcd, peer, token] = [await freeUrl(), await freeUrl(), randomUUID()];
  port = await choosePort(realHost(), null);
  await run(`openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out ca.crt -subj /CN=test -addext subjectAltName=IP:127.0.0.1
    echo ${token},admin,admin,system:masters >users.csv
    kubectl config set-cluster test --server https://127.0.0.1:${port} --certificate-authority ca.crt
    kubectl config set-credentials admin --token ${token}
    kubectl config set-context test --cluster test --user admin; kubectl config use-context test`);
  start(`etcd --listen-client-urls ${etcd} --advertise-client-urls ${etcd} --listen-peer-urls ${peer}`.split(' '));
  const server = start(
    `kube-apiserver --etcd-servers ${etcd} --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --endpoint-reconciler-type none
    --secure-port ${port} --tls-cert-file ca.crt --tls-private-key-file key.pem --token-auth-file users.csv --authorization-mode RBAC
    --service-account-issuer test --service-account-key-file key.pem --service-account-signing-key-file key.pem
    --service-cluster-ip-range 192.0.2.0/24`.split(/\s+/),
  );
  await vi.waitFor(() => expect(run('kubectl get --raw /readyz'), server.output().slice(-1_000)).resolves.toBe('ok'), PATIENT);
  start(
    'kube-controller-manager --kubeconfig config --secure-port 0 --leader-elect=false --controllers deployment,replicaset,job,serviceaccount,garbagecollector'.split(
      ' ',
    ),
  );
  await run(
    'for name in grid agents; do kubectl create ns $name; kubectl label ns $name pod-security.kubernetes.io/enforce=restricted; done',
  );
});

afterAll(async () => {
  await started.disposeAsync();
  rmSync(folder, { recursive: true });
});

it.each([
  [CHART, 'set coordinators.secret'],
  [`${AGENTS},agents.sandbox=none`, "'full', 'own'"],
  [`${AGENTS},agents.maximum=3`, "'maximum' not allowed"],
  [`${AGENTS} --kube-version 1.32.0`, 'set agents.sandbox=own'],
])('the chart refuses wrong values (%#)', async (values, message) => {
  await expect(run(`helm template ${values}`)).rejects.toThrow(message);
});

it('the pods take volumes, a service account, an AppArmor profile and further fields', async () => {
  const volume = { name: 'authority', secret: { secretName: 'authority' } };
  const mount = { name: 'authority', mountPath: '/authority' };
  const pod = { nodeSelector: { disk: 'ssd' } };
  const values = JSON.stringify({ serviceAccountName: 'role', volumes: [volume], volumeMounts: [mount], pod });
  const flags = `${AGENTS},coordinators.secret=grid,agents.appArmorProfile=mine --set-json 'agents=${values},coordinators=${values}'`;
  const documents = parseAllDocuments(await run(`helm template grid ${flags}`));
  const job = documents.map((each) => each.getIn(['data', 'job.json'])).find(Boolean) as string;
  const coordinators = documents.find((each) => each.get('kind') === 'Deployment' && each.getIn(['metadata', 'name']) === 'grid');
  const containers = [{ volumeMounts: [{ name: 'data' }, mount] }];
  const expected = {
    spec: { template: { spec: { ...pod, serviceAccountName: 'role', volumes: [{ name: 'data' }, volume], containers } } },
  };
  expect([coordinators?.toJS(), JSON.parse(job)]).toMatchObject([expected, expected]);
  expect(job).toContain('{"localhostProfile":"mine","type":"Localhost"}');
});

it('the coordinators’ pods are admitted, and their commands form one grid on PostgreSQL, Redis and S3', async () => {
  const keep = <T extends { end(): Promise<void> }>(server: T): T => started.adopt(server, () => server.end());
  const [postgres, redis, { settings }] = [keep(await startPostgres15()), keep(await startRedis()), keep(await startGarage())];
  writeFileSync(
    path.join(folder, 'grid.env'),
    `DATABASE_URL=${postgres.url}\nREDIS_URL=${redis.url}\nS3_ENDPOINT=${settings.endpoint}\nS3_REGION=${settings.region}\nS3_BUCKET=${settings.bucket}
S3_ACCESS_KEY_ID=${settings.accessKeyId}\nS3_SECRET_ACCESS_KEY=${settings.secretAccessKey}\nCORPGRID_SECRETS_KEY=${randomBytes(32).toString('base64')}`,
  );
  await run(
    `kubectl -n grid create secret generic grid --from-env-file grid.env; helm install grid ${CHART},coordinators.secret=grid -n grid`,
  );
  const { args, variables } = await containerOf(await podOf('coordinator', 2));
  const coordinators = [ONE, TWO].map((ip) =>
    start(['corpgrid', ...args.map((arg) => arg.replace(/\$\(POD_IP\)|0\.0\.0\.0|^\/data/, ip)), '--no-ui'], variables),
  );
  for (const { output } of coordinators) await expect.poll(output, PATIENT).toContain('Ctrl-C stops it');
  const log = coordinators.map(({ output }) => output()).join('');
  expect(log).not.toContain('cg_');
  login = {
    CORPGRID_URL: URL,
    CORPGRID_KEY: await run('corpgrid keys recover', variables),
    CORPGRID_PIN: /_PIN=(\S+)/.exec(log)?.[1] ?? '',
  };
  await expect.poll(() => run('corpgrid cluster', login), PATIENT).toMatch(/serving[^]*serving/);
  await run(
    `corpgrid pools create pods --tenants default
    printf 'CORPGRID_KEY=%s\\nCORPGRID_PIN=%s\\n' "$(corpgrid keys create pods --role autoscaler --pool pods)" "$CORPGRID_PIN" |
      kubectl -n agents create secret generic key --from-env-file /dev/stdin
    corpgrid run --no-workdir --no-wait -- true`,
    login,
  );
});

it('the autoscaler says why the full sandbox is refused, and why a pod has failed, and leaves no Job or token', async () => {
  const autoscaler = await startAutoscaler('');
  await expect.poll(autoscaler.output, PATIENT).toMatch(/violates PodSecurity[^]*agents\.sandbox=own/);
  await run('kubectl label --overwrite ns agents pod-security.kubernetes.io/enforce=privileged');
  const pod = await podOf('agent');
  expect(pod.spec).toMatchObject({ hostUsers: false, containers: [{ securityContext: { procMount: 'Unmasked' } }] });
  await report(pod, { phase: 'Failed', message: 'the node is out of memory' });
  await expect.poll(autoscaler.output, PATIENT).toContain('the node is out of memory');
  await autoscaler.stop();
  await expectNoJob();
});

it('a Job of the grade `own` meets the level `restricted`, hides its token, and its command runs the README’s job', async () => {
  await run('kubectl label --overwrite ns agents pod-security.kubernetes.io/enforce=restricted');
  const autoscaler = await startAutoscaler('--set agents.sandbox=own,agents.pod.nodeSelector.kind=batch');
  const pod = await podOf('agent');
  expect(pod.spec).toMatchObject({ nodeSelector: { kind: 'batch' }, automountServiceAccountToken: false });
  const { args, variables } = await containerOf(pod);
  expect(await run('kubectl -n agents get jobs,pods,configmaps,events -o json')).not.toContain(variables['CORPGRID_TOKEN'] ?? '');
  const agent = start(['corpgrid', 'agent', ...args], variables);
  await expectReadmeJob((script) => run(script, login));
  await report(pod, { phase: 'Succeeded' });
  expect(await agent.exited, agent.output()).toBe(0);
  await expect.poll(() => run(`ps -o args= --ppid ${autoscaler.pid} || true`), PATIENT).toBe('');
  expect(autoscaler.output()).not.toContain('failed');
  await run('kubectl -n agents delete jobs --all');
  await expectNoJob();
});
