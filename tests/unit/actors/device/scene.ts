import type { DeviceArgs } from '#actors/device/device-args.ts';
import { deviceActor } from '#actors/device/device.actor.ts';
import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { AttemptEvent } from '#actors/job/job-events.protocol.ts';
import type { ServingDevice } from '#actors/model-pool/model-pool.protocol.ts';
import type { PlacementRef } from '#actors/placement/placement.protocol.ts';
import { type AgentHello, type Capabilities, NOTHING_HELD, type ToAgent } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { LEVEL } from '#contract/level.ts';
import { NO_RULES } from '#contract/pools/pool-rules.ts';
import type { AttemptRow } from '#store/rows.ts';
import type { Stage } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

export const VITALS: Vitals = { power: 'mains', owner: 'unwatched', celsius: null, diskFreeBytes: null, gpuUsedBytes: [] };

/** Accepts every message. */
export const anybody = (known: object = {}): never =>
  new Proxy(known, { get: (target, name) => Reflect.get(target, name) ?? (() => 'accepted') }) as never;

interface Scene {
  readonly device: DeviceRef;
  /** Messages to model pools. */
  readonly output: ServingDevice[];
  /** Messages to users. */
  readonly shown: DeviceSummary[];
  /** Messages to the agent. */
  readonly sent: ToAgent[];
  /** Messages to jobs about their attempts. */
  readonly ended: AttemptEvent[];
}

interface SceneOptions {
  /** The stored record of the device. */
  readonly state?: 'present' | 'draining';
  readonly features?: readonly string[];
  /** The remaining grace period of its drain. */
  readonly graceSeconds?: number;
  readonly vitals?: Vitals;
  readonly has?: Partial<Capabilities>;
  readonly placement?: PlacementRef;
  /** The highest epoch that its agent has seen, by partition. */
  readonly epochs?: AgentHello['epochs'];
  /** Attempts that it holds when it connects. */
  readonly held?: readonly Pick<AttemptRow, 'fence' | 'job' | 'index'>[];
  readonly heldGpus?: AgentHello['heldGpus'];
}

/** A session of a machine that serves models. */
export function session(
  { system, host }: Stage,
  {
    state = 'present',
    features = [],
    graceSeconds = 0,
    vitals = VITALS,
    held = [],
    heldGpus = {},
    epochs = {},
    has,
    placement = anybody(),
  }: SceneOptions = {},
): Scene {
  const sent: ToAgent[] = [];
  const output: ServingDevice[] = [];
  const shown: DeviceSummary[] = [];
  const ended: AttemptEvent[] = [];
  const capabilities = { level: LEVEL, kinds: ['inference'], gpus: [], models: [], features, slots: 0, memoryBytes: 100, ...has };
  const hello = { ...NOTHING_HELD, capabilities, vitals, held: held.map(({ fence }) => fence), heldGpus, epochs } as unknown as AgentHello; // a machine of few words
  const row = { id: 'dev-one', name: 'one', principal: 'dev-one', publicKey: 'ab'.repeat(32), state, capabilities, lastSeenAt: 0 };
  const args = {
    services: { log: logRecord(), presence: { set: async () => {}, remove: async () => {} } },
    session: {
      device: { ...row, ...(state === 'draining' && { drainEndsAt: host.clock.wall() + graceSeconds * 1_000 }) },
      sessionEpoch: 1,
      attempts: held,
    },
    link: { send: (message: ToAgent) => (sent.push(message), 'accepted'), onRoom() {}, rest() {}, close() {} },
    hello,
    devices: anybody(),
    jobs: () => anybody({ attempt: (event: AttemptEvent) => void ended.push(event) }),
    placement: () => placement,
    models: () => anybody({ serving: (device: ServingDevice) => void output.push(device) }),
    feed: anybody({ device: (summary: DeviceSummary) => void shown.push(summary) }),
    revive: () => null,
    assignment: { settings: undefined, rules: NO_RULES },
    pools: { hasChanges: false },
  } as unknown as DeviceArgs;
  const device = system.spawn({ id: 'one', actor: deviceActor, restart: 'temporary', args });
  return { device, output, shown, sent, ended };
}
