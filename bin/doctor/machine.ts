import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { access, constants, statfs } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { connect } from 'node:tls';

import { createWebGpuDriver } from '#agent/drivers/kernel/webgpu/webgpu-driver.ts';
import { installCommand, isEngineInstalled } from '#agent/engines/engines.ts';
import { planGpus } from '#agent/inference/gpu-plan.ts';
import { loadEngine, tryOwnEngine } from '#agent/inference/llama-cpp/engine-trial.ts';
import { areOrphansReaped, NOT_REAPED } from '#agent/sandbox/bubblewrap/orphans.ts';
import type { FoundSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import type { GpuAccess } from '#agent/sandbox/sandbox.ts';
import { findGpus } from '#agent/telemetry/gpus/find-gpus.ts';
import { realHost } from '#runtime/host.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { listenUrl } from '#runtime/listen-url.ts';

import { fail, ok, warn, type Verdict } from './finding.ts';
import { judgeDisk } from './judgements.ts';

/** Looks at this machine: folders, keys, libraries, ports. Nothing is made, and nothing changed. */

/** The first of the folder and those above it that is there. */
function nearest(folder: string): string {
  let place = path.resolve(folder);
  while (!existsSync(place) && path.dirname(place) !== place) place = path.dirname(place);
  return place;
}

export async function lookAtDisk(folder: string): Promise<Verdict> {
  const place = nearest(folder);
  const { bavail, bsize } = await statfs(place);
  return judgeDisk(place, bavail * bsize);
}

export async function lookAtFolder(folder: string): Promise<Verdict> {
  const place = nearest(folder);
  try {
    await access(place, constants.W_OK | constants.X_OK);
  } catch {
    return fail(`this user may not write to ${place}`, 'choose another folder, or give this user write access');
  }
  return ok(place === path.resolve(folder) ? `${place} is writable` : `${path.resolve(folder)} is created at the first start`);
}

/** Reads the key as a start would: the same refusals of files that others can reach. */
export function lookAtKey(folder: string, name: string): Verdict {
  const file = path.join(folder, `${name}.key`);
  if (!existsSync(file)) return ok('none yet; created at the first start');
  return ok(`${file} is readable only by this user; public key ${loadOrCreateKey(folder, name).publicKey}`);
}

export async function lookAtLlama(): Promise<Verdict> {
  if (!isEngineInstalled('cpu')) return ok(`not installed yet; the first model installs it, as does \`${installCommand('cpu')}\``);
  const { gpu } = await loadEngine();
  if (gpu !== null) return ok(gpu === false ? 'the engine loads; it computes on the CPU' : `the engine loads; it computes with ${gpu}`);
  const fix = 'install it again with optional packages, or serve models with --llama-server or --upstream; jobs do not need the engine';
  return warn('the model engine cannot be loaded on this machine', fix);
}

/** Judges the result of the sandbox's self-test. */
export async function lookAtSandbox({ sandbox, problem }: FoundSandbox): Promise<Verdict> {
  if (sandbox.grade !== 'weak' && !(await areOrphansReaped())) return warn(NOT_REAPED.reason, NOT_REAPED.fix);
  const limits =
    sandbox.grade === 'strong'
      ? 'a cgroup enforces their memory limits'
      : 'their memory is polled, as this process has no delegated cgroup';
  if (problem === undefined) return ok(`${sandbox.grade}: jobs and native programs run in the operating system’s sandbox; ${limits}`);
  const without = sandbox.grade === 'weak' || sandbox.takesPrograms ? '' : ' without native programs';
  return warn(`${sandbox.grade}${without}: ${problem.reason}`, problem.fix ?? 'run only trusted jobs on this machine');
}

/** Runs a kernel on a GPU, as an agent does at its start. */
export async function lookAtKernels({ sandbox }: FoundSandbox, gpus: GpuAccess = gpuAccess()): Promise<Verdict> {
  const found = await createWebGpuDriver({ host: realHost(), sandbox, gpus, trialFolder: tmpdir() }).fingerprint();
  if (found.state === 'healthy') return ok('run here');
  if (found.state === 'undetected') return ok(`not here: ${found.reason}`);
  return warn(`do not run here: ${found.reason}`, 'see docs/gpus.md for their requirements; other features are not affected');
}

/** As an agent finds them that was started without options: one finding for each, numbered as `--gpu` wants them. */
export async function lookAtGpus(root?: string): Promise<(readonly [check: string, verdict: Verdict])[]> {
  const { gpus, problems } = await findGpus({ platform: process.platform, root });
  const { uses } = await planGpus(gpus, { wish: 'auto', environment: process.env, tryEngine: tryOwnEngine });
  const looks = gpus.map(({ name, memoryBytes, driver }, at): [string, Verdict] => {
    const memory = memoryBytes === 0 ? 'in the machine’s memory' : `${(memoryBytes / 1024 ** 3).toFixed(1)} GiB`;
    const text = `${name}, ${memory}${driver === null ? '' : `, driver ${driver}`}`;
    const use = uses[at] ?? { reason: 'not checked' };
    if (typeof use === 'string') return [`gpu ${at}`, ok(`${text}: computes models with ${use}`)];
    // A screen's GPU that is left to the screen is as it should be.
    if (gpus[at]?.integrated === true) return [`gpu ${at}`, ok(`${text}: ${use.reason}`)];
    return [`gpu ${at}`, warn(`${text}: computes no models: ${use.reason}`, use.fix ?? 'see docs/gpus.md')];
  });
  for (const problem of problems)
    looks.push(['gpus', warn(problem, 'install or repair the GPU driver; until then, models run on the CPU')]);
  return looks.length > 0 ? looks : [['gpus', ok('none: models run on the CPU')]];
}

export async function lookAtPort(host: string, port: number): Promise<Verdict> {
  const code = await listenOnce(host, port);
  if (code === null) return ok(`${host}:${port} is free`);
  if (code === 'EACCES') return fail(`this user may not listen on port ${port}`, 'choose one above 1023 with --port');
  if (code !== 'EADDRINUSE') return fail(`${host} is not an address of this machine`, 'give 127.0.0.1 or 0.0.0.0 with --listen');
  if (await isGrid(host, port)) return ok(`a coordinator runs at ${host}:${port}`);
  return fail(`${host}:${port} is taken by another program`, 'choose another port with --port, or stop the program that uses this one');
}

function listenOnce(host: string, port: number): Promise<string | null> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'unknown'));
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(null)));
  });
}

async function isGrid(host: string, port: number): Promise<boolean> {
  try {
    const answer = await fetch(`${listenUrl(host, port)}/healthz`, { signal: AbortSignal.timeout(5_000) });
    return ((await answer.json()) as { status?: unknown }).status === 'ok';
  } catch {
    return hasGridCertificate(host, port);
  }
}

/** Recognises a coordinator that was started with `--tls auto` by its certificate's subject. Nothing is sent to it. */
async function hasGridCertificate(host: string, port: number): Promise<boolean> {
  const { hostname } = new URL(listenUrl(host, port));
  const socket = connect({ host: hostname.replace(/^\[|\]$/g, ''), port, rejectUnauthorized: false });
  try {
    await once(socket, 'secureConnect', { signal: AbortSignal.timeout(5_000) });
    return socket.getPeerX509Certificate()?.subject === 'CN=CorpGrid';
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
