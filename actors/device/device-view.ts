import type { Capabilities, Gpu } from '#contract/agent/agent-link.ts';
import { whyNotOffered } from '#contract/agent/gpu-choice.ts';
import type { UpdateProgress } from '#contract/agent/agent-update.ts';
import { isOutdated } from '#contract/agent/link/greeting.ts';
import { MODEL_BARS, modelBarOf } from '#contract/agent/model-bars.ts';
import { ShownCapabilities, ShownVitals } from '#contract/agent/shown-facts.ts';
import { isDiskFull, isMeteredOut, UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import type { DeviceSummary, GpuSummary } from '#contract/api/live.ts';
import { pickFields } from '#contract/pick-fields.ts';
import { fingerprint } from '#runtime/identity/digest.ts';
import type { DeviceRow } from '#store/rows.ts';
import { isTemporary } from '#store/principal.ts';

/** The part of a device's state that exists only during a session. */
export interface SessionView {
  readonly running: number;
  readonly completions: number;
  readonly tooHot: boolean;
  readonly load: number | null;
  readonly models: DeviceSummary['models'];
  readonly drained: boolean;
  readonly vitals: Vitals;
  readonly update?: UpdateProgress | undefined;
  readonly peerAddresses?: readonly string[];
  /** The bytes of memory that are reserved for models on the GPU with this index. */
  readonly modelsOnGpu: (gpu: number) => number;
}

const ABSENT: SessionView = {
  running: 0,
  completions: 0,
  tooHot: false,
  load: null,
  models: [],
  drained: false,
  vitals: UNKNOWN_VITALS,
  modelsOnGpu: () => 0,
};

function gpuSummary(gpu: Gpu, at: number, session: SessionView): GpuSummary {
  const { name, backend, memoryBytes, unified = false, driver, engine, unused } = gpu;
  const notOffered = whyNotOffered(gpu);
  const reportedUnused = session.vitals.gpuUnused?.[at];
  const watts = session.vitals.gpuWatts?.[at] ?? null;
  return {
    name,
    backend,
    memoryBytes,
    unified,
    driver: driver ?? null,
    usedBytes: session.vitals.gpuUsedBytes[at] ?? null,
    modelBytes: session.modelsOnGpu(at),
    celsius: session.vitals.gpuCelsius?.[at] ?? null,
    unused: reportedUnused !== undefined ? reportedUnused : engine === undefined ? (unused ?? 'its agent reports no reason') : null,
    ...(watts !== null && { watts }),
    ...(notOffered !== undefined && { notOffered }),
  };
}

/** Cached, because a live session is reported with every heartbeat and its key stays the same. */
const fingerprints = new WeakMap<DeviceRow, string>();

function fingerprintOf(row: DeviceRow): string {
  let known = fingerprints.get(row);
  if (known === undefined) fingerprints.set(row, (known = fingerprint(row.publicKey)));
  return known;
}

function installationOf(capabilities: Capabilities | null, session: SessionView): Pick<DeviceSummary, 'release' | 'releaseKey' | 'update'> {
  // A release that is only being checked may still be rolled back.
  if (capabilities?.installation === undefined || capabilities.checkOnly === true) return {};
  const { release, releaseKey, failedUpdate } = capabilities.installation;
  const update = session.update ?? (failedUpdate && ({ ...failedUpdate, state: 'failed' } as const));
  return { release, ...(releaseKey !== undefined && { releaseKey }), ...(update && { update }) };
}

const WAKE_FAILED_ADVICE =
  'wake packets had no effect; check the power and the cable, and enable wake-on-LAN in the firmware and the adapter';

/** Undefined unless the device is taken to be asleep. A drained one may have been switched off, and is not woken. */
export function sleepOf({ state, sleep, drainEndsAt }: DeviceRow): Pick<DeviceSummary, 'sleep' | 'whyNotWoken'> | undefined {
  if (state !== 'absent' || sleep?.maySleep !== true || drainEndsAt !== undefined) return undefined;
  if (sleep.tries?.hasFailed) return { sleep: 'does not wake', whyNotWoken: WAKE_FAILED_ADVICE };
  return { sleep: sleep.tries ? 'waking' : 'asleep', ...(sleep.bar && { whyNotWoken: sleep.bar }) };
}

/** Whether a summary would show different telemetry. Free disk space changes all the time, and only a full disk is announced. */
export function showsOtherVitals(row: DeviceRow, a: Vitals, b: Vitals): boolean {
  // The session's `running` would cap `suspended`, and falls with each displaced attempt.
  const shown = (vitals: Vitals): string =>
    JSON.stringify([
      deviceSummary(row, { ...ABSENT, running: Infinity, vitals: { ...vitals, diskRoomBytes: 0 } }),
      vitals.displaced?.length,
    ]);
  return shown(a) !== shown(b);
}

/** A device as the API shows it. Unknown values are null, never 0. */
export function deviceSummary(row: DeviceRow, session: SessionView = ABSENT): DeviceSummary {
  const capabilities = row.capabilities;
  const { owner, power, celsius, paused, outsideHours, diskRoomBytes } = session.vitals;
  const bar = modelBarOf(session.vitals);
  // Displaced attempts hold no slot, so they are not part of `running`.
  const inSlots = (session.vitals.suspended?.length ?? 0) - (session.vitals.displaced?.length ?? 0);
  const suspended = Math.min(session.running, Math.max(0, inSlots));
  return {
    id: row.id,
    name: row.name,
    state: row.state,
    fingerprint: fingerprintOf(row),
    kinds: capabilities === null ? null : [...capabilities.kinds],
    os: capabilities?.os ?? null,
    arch: capabilities?.arch ?? null,
    cores: capabilities?.cores ?? null,
    memoryBytes: capabilities?.memoryBytes ?? null,
    slots: capabilities?.slots ?? null,
    running: session.running,
    load: session.load,
    gpus: (capabilities?.gpus ?? []).map((gpu, at) => gpuSummary(gpu, at, session)),
    models: session.models,
    agentVersion: capabilities?.agentVersion ?? null,
    lastSeenAt: row.lastSeenAt,
    enrolledAt: row.enrolledAt,
    trusted: row.trusted,
    // The optional fields come last, because V8 adds each field after a spread with a separate runtime call.
    ...(row.drainEndsAt !== undefined && row.state !== 'revoked' && { drainOrdered: true }),
    ...(session.drained ? { drained: true } : {}),
    ...(paused && (outsideHours === true ? { outsideHours: paused } : { paused })),
    ...pickFields(ShownVitals, session.vitals),
    ...(isTemporary(row.principal) && { temporary: true }),
    ...(row.retired && { retired: true }),
    ...(isOutdated(capabilities) && { outdated: true }),
    ...(row.state === 'absent' && row.pendingUpdate && { pendingRelease: row.pendingUpdate.package.sha256 }),
    ...(suspended > 0 && { suspended }),
    ...(isDiskFull(session.vitals) ? { diskFull: true } : {}),
    ...(diskRoomBytes !== undefined && { diskRoomBytes }),
    ...((owner === 'present' || owner === 'unknown') && outsideHours !== true && { inUse: true }),
    ...(isMeteredOut(session.vitals) && { metered: true }),
    ...(bar && { whyNoModels: MODEL_BARS[bar] }),
    ...(session.tooHot && { tooHot: true }),
    ...(power !== 'unknown' && { power }),
    ...(celsius !== null && { celsius: session.vitals.measuredCelsius ?? celsius }),
    ...(session.completions > 0 && { completions: session.completions }),
    ...(capabilities && pickFields(ShownCapabilities, capabilities)),
    ...(row.pools === undefined ? {} : { pools: [...row.pools] }),
    ...(session.peerAddresses?.length ? { peerAddresses: [...session.peerAddresses] } : {}),
    ...sleepOf(row),
    ...installationOf(capabilities, session),
  };
}
