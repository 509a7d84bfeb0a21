import type { ListChange } from '#contract/list-change.ts';
import { type PoolRules, sortedNames } from '#contract/pools/pool-rules.ts';
import type { AutoscalerReport, PoolChange, PoolScale } from '#contract/api/pools.ts';

import type { DeviceRow } from './rows.ts';

/** What an admin has set for a device. */
export type DeviceSettings = Pick<DeviceRow, 'name' | 'trusted' | 'pools'>;

/** The pools and the settings of all devices at one moment. */
export interface PoolSnapshot {
  /** A version token. Each change of pools or device settings replaces it with a value that was never used. An enrolment does not. */
  readonly stamp: string;
  readonly rules: PoolRules;
  readonly devices: ReadonlyMap<string, DeviceSettings>;
}

/** The stamp of a grid in which none of these methods has changed anything. */
export const FIRST_STAMP = '';

export interface SettingsChange {
  readonly name?: string | undefined;
  readonly trusted?: boolean | undefined;
  readonly builder?: boolean | undefined;
  readonly pools?: ListChange | undefined;
}

/** What the grid knows of a pool's autoscaler. Times are ms since 1970. */
export interface Autoscaler extends AutoscalerReport, Pick<PoolScale, 'requested' | 'machines'> {
  readonly startedAt: number;
  readonly seenAt: number;
  /** The last device that the autoscaler has started. The next is expected to be like it. */
  readonly sample?: string | undefined;
  /** For each connected device that has not worked yet: the jobs that have waited ever since it was first seen. Null once it has worked. */
  readonly unused: Readonly<Record<string, { readonly since: number; readonly jobs: readonly string[] } | null>>;
  /** For each job: the last time that a newly started machine stayed idle although the job was waiting. */
  readonly declined: Readonly<Record<string, number>>;
}

/** Device pools, and the settings of devices. The callers check that the pools that they name exist. */
export interface PoolMethods {
  poolRules(): Promise<PoolRules>;
  autoscalers(): Promise<ReadonlyMap<string, Autoscaler>>;
  /** Leaves the stamp unchanged, and ignores an unknown pool. */
  setAutoscaler(pool: string, autoscaler: Autoscaler): Promise<void>;
  /** Null if the stamp is still `known`. */
  poolSnapshot(known: string): Promise<PoolSnapshot | null>;
  /** Returns false if the pool exists. */
  createPool(name: string, tenants: readonly string[], at: number): Promise<boolean>;
  /** In one transaction. Returns false if the pool does not exist. */
  changePool(name: string, change: PoolChange): Promise<boolean>;
  /** Devices, tokens and tenants keep referring to the deleted pool's name. Returns false if the pool does not exist. */
  deletePool(name: string): Promise<boolean>;
  /** Changes all of these devices in one transaction. Unknown ids are ignored. @throws GridError as `changedList` */
  changeDevices(ids: readonly string[], change: SettingsChange): Promise<void>;
}

/** The `pools` field of a row, to be spread into it. It is omitted for an empty list. */
export function poolsField(pools: readonly string[] | null | undefined): { readonly pools?: readonly string[] } {
  return pools == null || pools.length === 0 ? {} : { pools: sortedNames(pools) };
}
