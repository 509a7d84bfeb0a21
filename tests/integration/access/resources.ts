import { randomUUID } from 'node:crypto';

import { engineRequestBytes } from '#contract/agent/engine-request.ts';
import { enrolBytes, type EnrolRequest } from '#contract/agent/enrolment.ts';
import { toHex } from '#contract/hex.ts';
import { rotateBytes } from '#contract/receipts/former-keys.ts';
import { generateKeyPair, type KeyPair } from '#runtime/identity/keys.ts';

import { MODEL, type Scene, TENANT } from './scene.ts';

/** Creates what a route's path parameter names, as the owner or the admin, and returns its id. */
export type Resource = (scene: Scene) => string | Promise<string>;

const idOf = (created: unknown): string => (created as { id: string }).id;

export const finishedJob: Resource = ({ job }) => job.id;
export const worker: Resource = ({ device }) => device;
export const servedModel: Resource = () => MODEL;

/** It needs more machines than there are, so it stays open. */
export const openJob: Resource = async ({ owner, job }) =>
  idOf(await owner.submit({ id: randomUUID(), spec: { ...job.spec, trust: { quorum: 9 }, constraints: { sites: ['nowhere'] } } } as never));

/** An open job without shards. */
export const unclosedJob: Resource = async ({ owner }) => {
  const spec = { version: 1, name: 'secret-job', run: ['true'], open: {}, constraints: { sites: ['nowhere'] } };
  return idOf(await owner.submit({ id: randomUUID(), spec } as never));
};

export const calledJob: Resource = async ({ owner }) => {
  const spec = { version: 1, name: 'secret-job', run: ['true'], worker: {}, open: { calls: {} }, constraints: { sites: ['nowhere'] } };
  return idOf(await owner.submit({ id: randomUUID(), spec } as never));
};

export function deploymentVersion(): object {
  return { id: randomUUID(), spec: { version: 1, name: 'shop', run: ['true'], worker: {}, open: {}, constraints: { sites: ['nowhere'] } } };
}

/** No machine loads its version. */
export const deployment: Resource = async ({ owner }) => {
  if ((await owner.deployments()).every(({ name }) => name !== 'shop')) await owner.put('/api/deployments/shop', deploymentVersion());
  return 'shop';
};

export function scheduleRequest(): object {
  const spec = { version: 1, name: 'secret-job', run: ['true'], shards: { count: 1 }, constraints: { sites: ['nowhere'] } };
  return {
    cron: '0 2 29 2 *',
    timeZone: 'Europe/Berlin',
    missed: 'once',
    overlap: 'allow',
    keep: 5,
    replace: true,
    jobs: [{ id: randomUUID(), spec }],
  };
}

export const schedule: Resource = async ({ owner, admin }) => {
  // A schedule belongs to whoever has replaced it last.
  if ((await owner.schedules()).length > 0) await admin.remove(`/api/schedules/nightly?tenant=${TENANT}`);
  await owner.put('/api/schedules/nightly', scheduleRequest());
  return 'nightly';
};

export const cancelledJob: Resource = async (scene) => {
  const id = await openJob(scene);
  await scene.owner.control(id, 'cancel');
  return id;
};

export const erasure: Resource = async (scene) => (await scene.owner.eraseJob(await cancelledJob(scene))).id;

/** No connected device is a builder, so its build never starts. */
export const unbuiltEnvironment: Resource = async ({ owner }) => {
  const spec = { version: 1, name: 'secret-job', run: ['true'], shards: { count: 1 }, environment: { conda: [`secret-${randomUUID()}`] } };
  const job = idOf(await owner.submit({ id: randomUUID(), spec } as never));
  for (;;) {
    const { state, environment } = await owner.job(job);
    if (state !== 'queued') throw new Error(`the job is ${state}`);
    if (environment?.id !== undefined) return environment.id;
  }
};

export const secret: Resource = async ({ owner }) => {
  await owner.put('/api/secrets/TOKEN', { value: 'secret value' });
  return 'TOKEN';
};

export function fileForm(name = 'input.jsonl'): FormData {
  const form = new FormData();
  form.set('purpose', 'batch');
  const line = { custom_id: 'one', method: 'POST', url: '/v1/completions', body: { model: MODEL, prompt: 'secret' } };
  form.set('file', new Blob([JSON.stringify(line)]), name);
  return form;
}

/** The scene's model reads no audio, so an allowed role gets a 400. */
export function audioForm(): FormData {
  const form = new FormData();
  form.set('model', MODEL);
  form.set('file', new Blob(['RIFF']), 'meeting.wav');
  return form;
}

export const file: Resource = async ({ owner }) => idOf(await owner.addFile(fileForm('secret-file.jsonl')));

export async function batchRequest(scene: Scene): Promise<object> {
  return { input_file_id: await file(scene), endpoint: '/v1/completions', completion_window: '24h', metadata: { note: 'a' } };
}

export const batch: Resource = async (scene) => idOf(await scene.owner.post('/v1/batches', await batchRequest(scene)));
export const response: Resource = async ({ owner }) => idOf(await owner.post('/v1/responses', { model: MODEL, input: 'secret' }));

function completionHeader(name: string): Resource {
  return async ({ url, keys }) => {
    const sent = await fetch(`${url}/v1/completions`, {
      method: 'POST',
      headers: { authorization: `Bearer ${keys.owner}`, 'content-type': 'application/json', 'x-corpgrid-keep': '300' },
      body: JSON.stringify({ model: MODEL, prompt: 'secret', stream: true }),
    });
    await sent.text();
    return sent.headers.get(name) ?? '';
  };
}
export const stream = completionHeader('x-corpgrid-stream');
export const receipt = completionHeader('x-corpgrid-receipt');

export const apiKey: Resource = async ({ admin }) => idOf(await admin.post('/api/keys', { name: 'spare', tenant: TENANT }));

export async function loginCodeRequest({ admin }: Scene): Promise<{ key: string }> {
  const { key } = (await admin.post('/api/keys', { name: 'invited', tenant: TENANT })) as { key: string };
  return { key };
}

export async function signInRequest({ admin }: Scene): Promise<{ code: string }> {
  const { path } = (await admin.post('/api/sign-in/links')) as { path: string };
  return { code: path.replace('/#code=', '') };
}

export const token: Resource = async ({ admin }) => {
  const name = randomUUID();
  await admin.post('/api/tokens', { name });
  return idOf(((await admin.get('/api/tokens')) as { name: string }[]).find((one) => one.name === name));
};

export const pool: Resource = async ({ admin }) => {
  const name = randomUUID();
  await admin.post('/api/pools', { name });
  return name;
};

export const storedModel: Resource = async ({ admin, modelFile }) => {
  const name = randomUUID();
  await admin.post('/api/models', { name, file: modelFile });
  return name;
};

export const pull: Resource = async ({ admin }) => idOf(await admin.post('/api/models/pull', pullRequest()));

/** A pull of a name that is already stored has ended at once. */
export const endedPull: Resource = async (scene) =>
  idOf(await scene.admin.post('/api/models/pull', { ...pullRequest(), name: await storedModel(scene) }));

/** The scene's hub is a local server. */
export function pullRequest(): object {
  return { source: 'hf:owner/repository/tiny.gguf', name: randomUUID(), contextSize: 64 };
}

export async function enrolRequest(scene: Scene, key: KeyPair = generateKeyPair()): Promise<EnrolRequest> {
  const request = { token: await scene.newToken(), publicKey: key.publicKey, name: 'spare' };
  return { ...request, proof: toHex(key.sign(enrolBytes(request))) };
}

/** Enrolled, and never connected. */
export async function spareDevice(scene: Scene, key?: KeyPair): Promise<string> {
  return ((await scene.admin.post('/api/enrol', await enrolRequest(scene, key))) as { device: string }).device;
}

/** Signed by an enrolled device, for a package that no engine has. */
export async function engineRequest(scene: Scene): Promise<object> {
  const key = generateKeyPair();
  const request = { device: await spareDevice(scene, key), packages: ['ab'.repeat(64)] };
  return { ...request, signature: toHex(key.sign(engineRequestBytes(request))) };
}

export async function rotateRequest(scene: Scene): Promise<object> {
  const [from, to] = [generateKeyPair(), generateKeyPair()];
  const rotation = { device: await spareDevice(scene, from), from: from.publicKey, to: to.publicKey };
  return { ...rotation, leave: toHex(from.sign(rotateBytes(rotation))), enter: toHex(to.sign(rotateBytes(rotation))) };
}
