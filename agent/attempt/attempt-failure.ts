import { NoRoomError } from '#agent/bundle/disk-room.ts';
import { DamagedFileError } from '#agent/bundle/file-snapshot.ts';
import { AddressError, MissingObjectError, OutageError, TransferError } from '#agent/bundle/transfer.ts';
import type { DriverResult } from '#agent/drivers/driver.ts';
import type { FailureCause, Fault } from '#contract/agent/attempt-report.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import { EnvironmentError } from '#runtime/environments/manifest.ts';

const MAX_REASON_LENGTH = 2_000;
/** Other system errors, such as a name that is too long, can be the job's doing, and would recur on every machine. */
const MACHINE_ERRORS: ReadonlySet<unknown> = new Set(['ENOSPC', 'EDQUOT', 'EIO', 'EROFS', 'EMFILE', 'ENFILE', 'ENOMEM', 'ENOENT']);

export interface AttemptFailure {
  readonly reason: string;
  /** Whether the machine or the program is at fault; undefined if it could be either. */
  readonly fault?: Fault | undefined;
  readonly cause?: FailureCause | undefined;
  readonly facts?: Partial<ShardFailure> | undefined;
}

/** The driver ran and reported a failure. */
export class DriverFailure extends Error {
  readonly fault: Fault;
  readonly facts: Partial<ShardFailure> | undefined;

  constructor({ reason, machineFailed, facts }: Extract<DriverResult, { ok: false }>) {
    super(reason);
    this.fault = machineFailed === true ? 'machine' : 'program';
    this.facts = facts;
  }
}

function isMachineFault(error: Error): boolean {
  // Any other transfer that the store refused would be refused on every machine.
  if ([NoRoomError, DamagedFileError, AddressError, OutageError].some((kind) => error instanceof kind)) return true;
  return [error, error.cause].some((each) => each instanceof Error && 'code' in each && MACHINE_ERRORS.has(each.code));
}

function faultOf(error: Error): Fault | undefined {
  if (error instanceof DriverFailure) return error.fault;
  if (error instanceof EnvironmentError) return 'program';
  return isMachineFault(error) ? 'machine' : undefined;
}

function factsOf(error: Error): Partial<ShardFailure> | undefined {
  if (error instanceof DriverFailure) return error.facts;
  return error instanceof MissingObjectError ? { isObjectMissing: true } : undefined;
}

/** What the coordinator is told about an error that ended an attempt. */
export function failureOf(error: unknown): AttemptFailure {
  if (!(error instanceof Error)) return { reason: String(error).slice(0, MAX_REASON_LENGTH) };
  const fault = faultOf(error);
  const cause = error instanceof TransferError ? error.failure : error instanceof OutageError ? ({ code: 'transfer' } as const) : undefined;
  const facts = factsOf(error);
  return { reason: error.message.slice(0, MAX_REASON_LENGTH), ...(fault && { fault }), ...(cause && { cause }), ...(facts && { facts }) };
}
