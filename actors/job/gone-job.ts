import type { Handlers } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';

import type { JobProtocol } from './job.protocol.ts';

/** The handlers of a missing job's actor until it stops. They ignore tells and refuse asks. */
export function goneJob(id: string): Handlers<typeof JobProtocol> {
  return inactive(() => new GridError('NOT_FOUND', `no job ${id}`, { fix: '`corpgrid jobs` lists them' }));
}

/** The handlers for a job that another coordinator has taken, until this coordinator releases the partition. */
export function takenJob(id: string): Handlers<typeof JobProtocol> {
  return inactive(() => new GridError('UNREACHABLE', `job ${id} is moving to another coordinator`, { fix: 'try again in a moment' }));
}

function inactive(refusal: () => GridError): Handlers<typeof JobProtocol> {
  const ignore = (): void => {};
  const refuse = (): never => {
    throw refusal();
  };
  return {
    leased: ignore,
    attempt: ignore,
    recall: ignore,
    paced: ignore,
    disturbed: ignore,
    doubted: ignore,
    outputWaits: ignore,
    leaseEvent: ignore,
    appendForCalls: ignore,
    checkpoint: ignore,
    failedFiles: ignore,
    report: ignore,
    decided: ignore,
    abort: ignore,
    warn: ignore,
    shardWarned: ignore,
    grew: ignore,
    progress: ignore,
    shardFailed: ignore,
    reopened: ignore,
    jobEnded: ignore,
    quorum: refuse,
    control: refuse,
    suspend: refuse,
    setPriority: refuse,
    setTimeLimit: refuse,
    restartShard: refuse,
    uploaded: refuse,
    append: refuse,
    call: refuse,
    close: refuse,
    stopShard: refuse,
    stopCall: refuse,
    finished: refuse,
    summary: refuse,
    snapshot: refuse,
    entered: ignore,
    handedOver: ignore,
    storeReports: refuse,
  };
}
