import { z } from 'zod';

import { SandboxGrade } from '../jobs/requirements.ts';
import { OwnSandbox } from '../pools/own-sandbox.ts';
import { Label } from '../primitives.ts';
import { LimitSets } from './machine-limits.ts';

/**
 * The facts that `DeviceSummary` has exactly as the agent reported them. Everyone who can list the devices sees them, in every tenant.
 * Each is optional, because the stored capabilities of a device may predate it.
 */

/** The part of `Capabilities`, which the agent reads at its start. It is stored, so an absent device has it too. */
export const ShownCapabilities = z.object({
  /** The machine's site, if one is configured. */
  site: Label.optional(),
  /** The sandbox grade that its self-test found; absent if it runs no jobs. */
  sandbox: SandboxGrade.optional(),
  /** The agent runs programs in the grade `own`. `sandbox` is then `weak`. */
  ownSandbox: OwnSandbox.optional(),
});

/** The part of `Vitals`, which only a connected device has. Each change is sent to the clients, so round a value that fluctuates. */
export const ShownVitals = z.object({
  /** The limits of its user and its pools that are in force; absent if there are none. */
  limits: LimitSets.optional(),
  /** When the agent will stop its work and end, in ms since 1970. */
  endsAt: z.number().nonnegative().optional(),
  /** The system's error for a write to the state folder. The disk then counts as full, so that no coordinator gives the machine jobs. */
  cannotWrite: z.string().max(200).optional(),
  /** The power source holds back no work. Only the agent of `up --with-agent` reports this, because its user waits for that work. */
  worksOnBattery: z.literal(true).optional(),
});
