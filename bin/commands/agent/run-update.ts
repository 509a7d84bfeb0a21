import { readFile, stat } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';

import { EXIT, note, print, printJson } from '#bin/terminal/print.ts';
import { MAX_GRACE_SECONDS } from '#contract/agent/agent-link.ts';
import { CONNECT_SECONDS, MAX_AGENT_PACKAGE_BYTES } from '#contract/agent/agent-update.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { PACKAGE_MAGIC, verifyPackage } from '#runtime/release/open-package.ts';
import { findDevice } from '#sdk/client/find-one.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { clientOf, type GridOptions, parseWhole } from '../settings.ts';

export interface UpdateOptions extends GridOptions {
  readonly parallel: string;
  readonly grace?: string;
  readonly timeout: string;
}

interface Result {
  readonly device: string;
  readonly name: string;
  readonly outcome: 'updated' | 'current' | 'stored' | 'skipped' | 'failed' | 'not started';
  readonly reason?: string | undefined;
}

const POLL_MS = 500;
/** Added to `--timeout`: the time for the old agent to stop, and for the new or rolled-back one to start. */
const RESTART_SECONDS = 120;

async function readPackage(file: string): Promise<Buffer> {
  const bytes = (await stat(file)).size > MAX_AGENT_PACKAGE_BYTES ? Buffer.alloc(0) : await readFile(file);
  if (bytes.toString('latin1', 0, PACKAGE_MAGIC.length) === PACKAGE_MAGIC) return bytes;
  throw new GridError('BAD_CONFIGURATION', `${file} is not an agent package`, { fix: 'create one with `corpgrid release create`' });
}

/** `load` is null until the first heartbeat of the device's current connection. */
const isConnected = ({ load }: DeviceSummary): boolean => load !== null;

/** Why a device would refuse the package, or null. The device checks again. */
function createCheck(bytes: Buffer): (device: DeviceSummary) => string | null {
  const verdicts = new Map<string, string | null>();
  return (device) => {
    const { releaseKey } = device;
    if (releaseKey === undefined) return 'it did not opt in to updates when it joined';
    if (!verdicts.has(releaseKey)) {
      try {
        verifyPackage(bytes, releaseKey);
        verdicts.set(releaseKey, null);
      } catch (error) {
        verdicts.set(releaseKey, (error as Error).message);
      }
    }
    return verdicts.get(releaseKey) ?? null;
  };
}

type UpdateEnd = readonly [outcome: Result['outcome'], reason?: string];

/** Skips a device whose download is paused (only then is `reason` set), so that it does not delay the other devices. */
function skipIfDownloadPaused({ update }: DeviceSummary): UpdateEnd | null {
  if (update?.state !== 'downloading' || update.reason === undefined) return null;
  return ['skipped', `${update.reason}; its update continues afterwards`];
}

/** Waits for the end of an update. */
async function follow(client: GridClient, started: DeviceSummary, release: string, timeoutSeconds: number): Promise<UpdateEnd> {
  let lastProgressAt = performance.now();
  let shown: string | undefined;
  for (let device = started; ; device = await client.device(started.id)) {
    if (device.release === release && isConnected(device)) return ['updated'];
    const skipped = skipIfDownloadPaused(device);
    if (skipped !== null) return skipped;
    const update = device.update?.id === started.update?.id ? device.update : undefined;
    if (update?.state === 'failed' && isConnected(device)) return ['failed', update.reason ?? 'unknown'];
    if (update?.state === 'downloading' || update?.state === 'draining') lastProgressAt = performance.now();
    const step = update?.reason === undefined ? update?.state : `${update.state}: ${update.reason}`;
    const hint = update?.reason === undefined ? '' : `; \`corpgrid drain ${device.id}\` moves its work, until \`undrain\``;
    if (update !== undefined && update.state !== 'failed' && step !== shown) note(`${device.name}: ${(shown = step)}${hint}`);
    if (performance.now() - lastProgressAt > (timeoutSeconds + RESTART_SECONDS) * 1_000) {
      if (update?.state === 'restarting' && isConnected(device))
        return ['skipped', 'its agent still holds the files of a session, and restarts within 30 minutes'];
      return [
        'failed',
        isConnected(device) ? 'the update was interrupted, and the old release is running' : 'the device has not reconnected',
      ];
    }
    await sleep(POLL_MS);
  }
}

/** A device that is being updated finishes by itself if this command is interrupted. Running it again continues with the others. */
export async function runUpdate(file: string, named: readonly string[], options: UpdateOptions): Promise<void> {
  const parallel = parseWhole(options.parallel, '--parallel', 1, 1_000);
  const graceSeconds = options.grace === undefined ? undefined : parseWhole(options.grace, '--grace', 0, MAX_GRACE_SECONDS);
  const connectSeconds = parseWhole(options.timeout, '--timeout', 1, CONNECT_SECONDS.max);
  const bytes = await readPackage(file);
  const ref = { sha256: sha256Hex(bytes), size: bytes.length };
  const client = clientOf(options);
  const ids = new Set(await Promise.all(named.map((each) => findDevice(client, each))));
  const devices = (await client.devices()).filter(({ id, state }) => (ids.size === 0 ? state !== 'revoked' : ids.has(id)));

  const results: Result[] = [];
  const finish = ({ id, name }: DeviceSummary, outcome: Result['outcome'], reason?: string): void => {
    results.push({ device: id, name, outcome, reason });
    if (options.json !== true) print(`${name} (${id}): ${outcome}${reason === undefined ? '' : `: ${reason}`}`);
  };
  const count = (outcome: Result['outcome']): number => results.filter((result) => result.outcome === outcome).length;
  const refusalOf = createCheck(bytes);
  const queue: DeviceSummary[] = [];
  for (const device of devices) {
    const refusal = ids.size > 0 && !isConnected(device) ? 'it is not connected' : refusalOf(device);
    if (device.release === ref.sha256) finish(device, 'current');
    else if (refusal === null) queue.push(device);
    else finish(device, ids.size === 0 ? 'skipped' : 'failed', refusal);
  }
  if (queue.length > 0) await client.upload(ref, { bytes });

  /** Without names, the order is stored, so that a machine that is switched off gets it when it connects. */
  const order = { package: ref, graceSeconds, connectSeconds, whenConnected: ids.size === 0 };
  async function update(device: DeviceSummary): Promise<UpdateEnd> {
    // The device may have connected, and installed a stored update, since the list was read.
    if ((await client.device(device.id)).release === ref.sha256) return ['updated'];
    const started = await client.updateDevice(device.id, order).catch((error: unknown) => {
      if (error instanceof GridError && error.code === 'CONFLICT') return error;
      throw error;
    });
    if (started instanceof GridError) return ['failed', started.message];
    const hasStarted = isConnected(started) || (started.update !== undefined && started.update.state !== 'failed');
    if (!hasStarted) return ['stored', 'it is updated when it connects'];
    return follow(client, started, ref.sha256, connectSeconds);
  }

  let hasFailed = count('failed') > 0;
  // Idle devices go first, so that they do not wait for the shards of others.
  queue.sort((a, b) => Math.sign(a.running) - Math.sign(b.running));
  // A package that fails on a connected device is not stored for the others.
  for (const group of [queue.filter(isConnected), queue.filter((device) => !isConnected(device))]) {
    await mapBounded(group, parallel, async (device) => {
      const end: UpdateEnd = hasFailed ? ['not started'] : await update(device);
      hasFailed ||= end[0] === 'failed';
      finish(device, ...end);
    });
  }

  const acceptedByNone = count('updated') + count('current') + count('stored') === 0;
  if (hasFailed || acceptedByNone || (ids.size > 0 && count('skipped') > 0)) process.exitCode = EXIT.failed;
  if (options.json === true) return printJson({ release: ref.sha256, devices: results });
  const totals = (['updated', 'current', 'stored', 'skipped', 'failed', 'not started'] as const).filter((outcome) => count(outcome) > 0);
  print(totals.map((outcome) => `${count(outcome)} ${outcome}`).join(', ') || 'the grid has no devices');
}
