import path from 'node:path';

import { z } from 'zod';

import { startAgent } from '#agent/agent.ts';
import type { GpuSelection } from '#agent/inference/gpu-plan.ts';
import { CHECK_PASSED } from '#bin/service/check-agent.ts';
import { EXIT, print } from '#bin/terminal/print.ts';
import { sandboxNotice } from '#bin/terminal/sandbox-notice.ts';
import { logFor } from '#bin/terminal/terminal-log.ts';
import { RUNNABLE_KINDS, RunnableKind } from '#contract/jobs/requirements.ts';
import { GridError } from '#runtime/errors.ts';
import { startFailure } from '#runtime/os/disk-space.ts';
import { trimNativeHeap } from '#runtime/os/native-heap.ts';
import { releaseMemory } from '#runtime/os/release-memory.ts';
import { IS_SYSTEM_PACKAGE, MACHINE_FOLDER, STATE_FOLDER } from '#runtime/programs/locations.js';
import { checkGridUrls } from '#sdk/client/grid-client.ts';
import { parseMiB } from '#sdk/client/run-flags/units.ts';
import { isAllocatedNoGpu } from '#agent/telemetry/allocation.ts';
import { TEMPORARY_TOKEN } from '#contract/agent/temporary-token.ts';

import { type AccessOptions, ownerAccessOf, softwareOf } from '../access-options.ts';
import { installForSandbox } from './install-for-sandbox.ts';
import { parseChoice } from '../setting-options.ts';
import { peerPortOf } from './peer-port.ts';
import { parseLevel, parseWhole, version } from '../settings.ts';
import { adminLimitsOf, CONFIGURATION_FILE } from './system-agent.ts';
import { untilStopped } from '../until-stopped.ts';
import { endingOf, type EndingOptions, temporaryStateFolder } from './temporary-agent.ts';

export interface AgentOptions extends AccessOptions, EndingOptions {
  readonly url?: string;
  readonly pin?: string;
  readonly token?: string;
  readonly name?: string;
  readonly state: string;
  readonly slots?: string;
  readonly jobs?: string;
  readonly site?: string;
  readonly peers?: string;
  readonly peersAddress?: string;
  readonly models: string[];
  readonly gpu: string;
  readonly nativeKernels?: boolean;
  readonly llamaServer?: string;
  readonly upstream: string[];
  readonly memory?: string;
  readonly modelsDisk: string;
  readonly bundlesDisk: string;
  readonly environmentsDisk: string;
  readonly contextSize?: string;
  readonly sequences?: string;
  readonly threads?: string;
  readonly newKey?: boolean;
  readonly whileInUse?: boolean;
  readonly ownerAny?: string;
  readonly dedicated?: boolean;
  /** Exit when the parent process closes this one's standard input. */
  readonly tied?: boolean;
  readonly check?: boolean;
  readonly localAgent?: boolean;
  readonly sandbox?: 'own';
  /** Use the sandbox grade `own` if the full sandbox is not available. */
  readonly sandboxFallback?: boolean;
  /** The parent process has already told the user that the full sandbox is missing. */
  readonly sandboxReported?: boolean;
  readonly log: string;
}

function checkUpstream(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : null;
  if (url !== null && (url.protocol === 'http:' || url.protocol === 'https:') && url.search === '' && url.hash === '') return url.href;
  throw new GridError('BAD_URL', `${JSON.stringify(text)} is not a server URL`, {
    path: '--upstream',
    fix: 'give the base URL including /v1, such as http://127.0.0.1:11434/v1',
  });
}

function parseKinds(text: string): readonly RunnableKind[] {
  const kinds = z.array(RunnableKind).min(1).safeParse(text.split(','));
  if (kinds.success) return kinds.data;
  throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a list of job kinds`, {
    path: '--jobs',
    fix:
      `give ${new Intl.ListFormat('en-GB', { type: 'disjunction' }).format(RUNNABLE_KINDS)}, or several separated by commas; use ` +
      '--slots 0 to accept no jobs',
  });
}

function parseGpuSelection(text: string): GpuSelection {
  if (text === 'auto' && isAllocatedNoGpu()) return 'off';
  if (text === 'auto' || text === 'off') return text;
  if (/^\d{1,2}(,\d{1,2})*$/.test(text)) return text.split(',').map(Number);
  throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a list of GPUs`, {
    path: '--gpu',
    fix: 'give auto, off, or comma-separated indices from `corpgrid doctor`: --gpu 0,2',
  });
}

const TRIM_INTERVAL_MS = 10_000;

/** Readable messages for the link's reason codes. */
const REFUSAL_MESSAGES: Readonly<Record<string, string>> = {
  unauthenticated:
    'its device key is unknown or was revoked, or its temporary device has retired. Otherwise keys/device.key or grid.json in its state folder is damaged',
  superseded: 'another agent runs with the same key',
};

const ENROL_AGAIN = IS_SYSTEM_PACKAGE
  ? `stop the service, remove ${STATE_FOLDER}, and set a new token in ${CONFIGURATION_FILE}`
  : MACHINE_FOLDER === null
    ? 'enrol it again with a new --state folder and a token'
    : 'run `corpgrid uninstall`, and then a new join line';

/** Runs an agent until it is stopped, or until the grid refuses it permanently. */
export async function runAgent(options: AgentOptions): Promise<void> {
  try {
    const token = options.token ?? process.env['CORPGRID_TOKEN'];
    if (token?.startsWith(TEMPORARY_TOKEN) !== true) return await runUntilStopped(options);
    if (options.check === true) {
      const fix = 'start `corpgrid agent` with it directly, or create a token without --temporary';
      throw new GridError('BAD_TOKEN', 'this token is for a temporary device, which can neither be checked nor installed as a service', {
        fix,
      });
    }
    await using folder = await temporaryStateFolder(options.state === STATE_FOLDER ? undefined : options.state);
    print(`this device is temporary; its state folder ${folder.path} is deleted when the agent ends`);
    await runUntilStopped({ idleExit: '5m', ...options, state: folder.path, dedicated: true });
  } finally {
    // An open standard input keeps the process alive, and the parent waits for this process to exit before closing it.
    if (options.tied === true) process.stdin.destroy();
  }
}

async function runUntilStopped(options: AgentOptions): Promise<void> {
  const log = logFor('agent', parseLevel(options.log));
  const given = options.url ?? process.env['CORPGRID_URL'] ?? '';
  const [url, ...more] = given.trim() === '' ? [] : checkGridUrls(given);
  const peers = peerPortOf(options.peers, options.peersAddress);
  let refused = false;
  // A second SIGTERM, as Slurm sends, must not cut short the shutdown of a time-limited agent: no restart would deliver its results.
  const stopping = untilStopped(
    process,
    undefined,
    undefined,
    (options.idleExit ?? options.lifetime) === undefined ? undefined : 'SIGTERM',
  );
  if (options.tied === true) process.stdin.resume().once('end', () => stopping.stop());
  const stateFolder = path.resolve(options.state);
  const checkOnly = options.check === true;
  let wasConnected = false;
  const updater =
    MACHINE_FOLDER === null || checkOnly || stateFolder !== STATE_FOLDER
      ? undefined
      : await (await import('#bin/machine/updater.ts')).openUpdater(MACHINE_FOLDER, log, stopping.stop);
  if (!checkOnly) releaseMemory();
  const agent = await startAgent({
    stateFolder,
    checkOnly,
    updates: updater,
    ending: endingOf(options, (reason) => {
      print(`the agent ends, because ${reason}`);
      stopping.stop();
    }),
    url,
    more,
    pin: options.pin ?? (process.env['CORPGRID_PIN'] || undefined),
    token: options.token ?? process.env['CORPGRID_TOKEN'],
    name: options.name,
    slots: options.slots === undefined ? undefined : parseWhole(options.slots, '--slots', 0, 4096),
    site: options.site ?? (process.env['CORPGRID_SITE'] || undefined),
    access: ownerAccessOf(options),
    software: softwareOf(options),
    // `--check` may run while the agent's service is listening on the peer port.
    peers: checkOnly ? undefined : peers,
    models: options.models,
    jobs: options.jobs === undefined ? undefined : parseKinds(options.jobs),
    gpu: parseGpuSelection(options.gpu),
    nativeKernels: options.nativeKernels === true,
    llamaServer: options.llamaServer === undefined ? undefined : path.resolve(options.llamaServer),
    upstreams: options.upstream.map(checkUpstream),
    upstreamKey: process.env['CORPGRID_UPSTREAM_KEY'],
    bundlesDiskBytes: parseWhole(options.bundlesDisk, '--bundles-disk', 0, 1_048_576) * 1024 ** 3,
    maxMemoryBytes: options.memory === undefined ? undefined : parseMiB(options.memory, '--memory', 64 * 1024 ** 2) * 1024 ** 2,
    environmentsDiskBytes: parseWhole(options.environmentsDisk, '--environments-disk', 0, 1_048_576) * 1024 ** 3,
    modelsDiskBytes: parseWhole(options.modelsDisk, '--models-disk', 0, 1_048_576) * 1024 ** 3,
    contextSize: options.contextSize === undefined ? undefined : parseWhole(options.contextSize, '--context-size', 64, 1_048_576),
    sequences: options.sequences === undefined ? undefined : parseWhole(options.sequences, '--sequences', 1, 64),
    threads: options.threads === undefined ? undefined : parseWhole(options.threads, '--threads', 1, 1_024),
    installForSandbox,
    own: options.sandbox === 'own' ? 'always' : options.sandboxFallback ? 'fallback' : undefined,
    onNoFullSandbox: checkOnly ? (found) => print(sandboxNotice(found, 'tenant')) : options.sandboxReported ? () => {} : undefined,
    systemRoot: process.env['CORPGRID_SYSTEM_ROOT'],
    version: version(),
    newKey: options.newKey === true,
    whileInUse: options.whileInUse === true,
    ownerAny: options.ownerAny === undefined ? undefined : parseChoice(options.ownerAny, '--owner-any'),
    adminLimits: IS_SYSTEM_PACKAGE ? adminLimitsOf(process.env) : undefined,
    dedicated: options.dedicated === true,
    isLocal: options.localAgent,
    log,
    onRefused(reason) {
      process.stderr.write(`corpgrid: the grid refuses this machine: ${REFUSAL_MESSAGES[reason] ?? reason}\n  fix: ${ENROL_AGAIN}\n`);
      refused = true;
      stopping.stop();
    },
    onState(connected) {
      log.info({ connected }, connected ? 'connected' : 'connection lost, trying again');
      wasConnected ||= connected;
      if (connected && checkOnly) stopping.stop();
    },
    onFailed: stopping.fail,
  }).catch(async (error: unknown) => {
    throw await startFailure(error, stateFolder);
  });
  updater?.started();
  setInterval(trimNativeHeap, TRIM_INTERVAL_MS).unref();
  if (!checkOnly) print(`agent ${agent.name} (${agent.device}) runs; Ctrl-C stops it`);
  const signal = await stopping.stopped;
  await agent.stop(!refused);
  await updater?.stopped(signal === 'done');
  if (checkOnly && wasConnected) print(`agent ${agent.name} (${agent.device}) ${CHECK_PASSED}`);
  if (signal === 'failed')
    throw new GridError('INTERNAL', 'the agent stopped after repeated failures', {
      fix: 'check its log for the cause, then start it again',
    });
  process.exitCode = refused ? EXIT.failed : signal === 'SIGINT' ? EXIT.interrupted : EXIT.done;
}
