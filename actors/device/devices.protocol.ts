import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { BufferedLink } from '#actors/device/buffered-link.ts';
import type { AgentHello } from '#contract/agent/agent-link.ts';
import type { UpdateRequest } from '#contract/agent/agent-update.ts';
import type { DataScope } from '#contract/agent/erasure-link.ts';
import type { ClusterReport } from '#contract/api/cluster-report.ts';
import type { DeviceActivity, ResourceUse } from '#contract/api/history.ts';
import type { DeviceSummary, DeviceTrust } from '#contract/api/live.ts';
import type { ExecAnswer, ExecOrder } from '#contract/exec/exec.ts';
import type { Fence } from '#contract/primitives.ts';
import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { PresenceEntry } from '#runtime/presence/presence.ts';

/** The devices of this coordinator: opens a DeviceActor for each agent session. */
export const DevicesProtocol = protocol('devices', {
  opened: tell<{ session: BufferedLink; hello: AgentHello }>(),
  /** A heartbeat of a live session. Heartbeats are written in one statement every few seconds. */
  beat: tell<{ device: string; sessionEpoch: number }>(),
  /** A device has refused this package or starts it now, and must not be offered it again. */
  updateTried: tell<{ device: string; release: string }>(),
  /** The agent of a live session has confirmed these erasures. */
  erased: tell<{ device: string; ids: readonly string[] }>(),
  /** A device holds data of this scope, which its pools no longer allow. */
  mustErase: tell<{ device: string; scope: DataScope }>(),
  /** From presence: sessions whose lease has run out; the token is the session's epoch. */
  due: tell<readonly PresenceEntry[]>(),
  changed: tell<string>(),
  /** The agent of a temporary device has ended. */
  retire: tell<string>(),
  /** A job was activated: each session reports the attempts that it runs for the job. */
  reportHeld: tell<string>(),
  /** A job was activated and found these leases without votes: their agents may keep votes that the database has lost. */
  recall: tell<readonly { device: string; fences: readonly Fence[] }[]>(),
  /** A job's actor has stopped: the slots that were leased for it become free. */
  jobEnded: tell<string>(),
  /** Reads the pools and the settings of devices again. The reply comes when the sessions have applied them. */
  refreshPools: ask(),
  /** Whether a device may still download the objects of a job of which it was given an attempt. */
  mayRead: ask<{ device: string; job: string }, boolean>(),
  /** The session of a device that is connected here. */
  find: ask<string, DeviceRef | null>(),
  live: ask<void, ReadonlyMap<string, DeviceRef>>(),
});
export type DevicesRef = Ref<typeof DevicesProtocol>;

/** The operations on devices that the API offers. */
export interface DeviceService {
  list(): Promise<DeviceSummary[]>;
  find(device: string): Promise<DeviceSummary>;
  /** Adds the field `faults`. It names only the jobs of `tenant`, or of all tenants for null. */
  withFaults(devices: readonly DeviceSummary[], tenant: string | null): Promise<DeviceSummary[]>;
  /** Names only the attempts of `tenant`, or of all tenants for null. */
  activity(device: string, tenant: string | null): Promise<DeviceActivity>;
  /** The CPU and memory use of one of the device's attempts, or for null of the machine. Empty if it is not connected. */
  resources(device: string, attempt: Fence | null): Promise<ResourceUse>;
  /** The connected devices and their total resources. */
  cluster(): Promise<ClusterReport>;
  /** Running work gets `graceSeconds` to finish, and is then moved to other devices. */
  drain(device: string, on: boolean, graceSeconds?: number): Promise<DeviceSummary>;
  /**
   * Starts the update of a device that has opted in. Its progress is in the device's summary. With `isStored`, a device that is not
   * connected, or loses its connection, gets the update when it connects.
   */
  update(device: string, request: UpdateRequest, isStored: boolean): Promise<DeviceSummary>;
  /** Null if the device is connected to no coordinator. */
  exec(device: string, order: ExecOrder): Promise<ExecAnswer | null>;
  /** The actor of a connected device, on any coordinator. */
  sessionOf(device: string): Promise<DeviceRef | null>;
  revoke(device: string): Promise<DeviceSummary>;
  trust(device: string): Promise<DeviceTrust>;
  /** Lifts a quarantine. The device's reputation for the module starts from zero. */
  pardon(device: string, app: string): Promise<DeviceTrust>;
}
