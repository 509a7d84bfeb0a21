import { withBuilds } from '#agent/builds/build-driver.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { RunnableKind } from '#contract/jobs/requirements.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { Driver, DriverContext, JobRunner } from '#agent/drivers/driver.ts';
import { createKernelDriver } from '#agent/drivers/kernel/kernel-driver.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { createWasmDriver } from '#agent/drivers/wasm/wasm-driver.ts';

const DRIVERS: readonly ((context: DriverContext) => Driver)[] = [
  createWasmDriver,
  (context) => withBuilds(createProcessDriver(context), context),
  createKernelDriver,
];

/** Creates every registered driver, whether or not it works on this machine. */
export function createDrivers(context: DriverContext): readonly Driver[] {
  return DRIVERS.map((create) => create(context));
}

export interface SelectedDrivers extends JobRunner {
  /** The kinds that the agent advertises to the coordinator. */
  readonly kinds: readonly RunnableKind[];
  readonly features: readonly string[];
  /** Ends what the selected drivers keep warm. */
  closeIdle(): Promise<void>;
  /** Closes every selected driver. */
  close(): Promise<void>;
}

export interface DriverSelection {
  /** The kinds that the operator allows (`--jobs`); undefined allows all. Drivers of other kinds are not probed. */
  readonly allowed: readonly RunnableKind[] | undefined;
  readonly log: Pick<Log, 'debug' | 'info'>;
}

/** Selects the first healthy driver of each allowed kind, and returns a runner that dispatches to them. */
export async function selectDrivers(drivers: readonly Driver[], { allowed, log }: DriverSelection): Promise<SelectedDrivers> {
  const selected = new Map<RunnableKind, Driver>();
  const features: string[] = [];
  for (const driver of drivers) {
    const { kind } = driver;
    if (selected.has(kind) || (allowed !== undefined && !allowed.includes(kind))) continue;
    const fingerprint = await driver.fingerprint();
    if (fingerprint.state === 'healthy') {
      selected.set(kind, driver);
      features.push(...(fingerprint.features ?? []));
    } else {
      // A failed trial is no warning: machines without a GPU may share an installation that includes WebGPU.
      log[fingerprint.state === 'unhealthy' ? 'info' : 'debug']({ kind, reason: fingerprint.reason }, 'job driver is unavailable');
    }
  }
  const kinds = [...selected.keys()];
  log.info({ kinds, ...(features.length > 0 && { features }) }, 'job drivers are ready');
  return {
    kinds,
    features,
    async run({ kind, ...request }) {
      const driver = selected.get(kind);
      if (driver === undefined) return { ok: false, reason: `this machine takes no jobs of the kind ${kind}`, machineFailed: true };
      let facts: Partial<ShardFailure> | undefined;
      const result = await driver.run({ ...request, explain: (more) => (facts = { ...facts, ...more }) });
      return result.ok || facts === undefined ? result : { ...result, facts };
    },
    async closeIdle() {
      await Promise.all(Array.from(selected.values(), async (driver) => driver.closeIdle?.()));
    },
    async close() {
      await Promise.all(Array.from(selected.values(), async (driver) => driver.close?.()));
    },
  };
}
