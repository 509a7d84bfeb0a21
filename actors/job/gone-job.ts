import type { Handlers } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';

import type { JobProtocol } from './job.protocol.ts';

/** The behaviour of a missing job's actor until it stops: the messages that it receives no longer matter. */
export function goneJob(id: string): Handlers<typeof JobProtocol> {
  return deaf(() => new GridError('NOT_FOUND', `no job ${id}`, { fix: '`corpgrid jobs` lists them' }));
}

/** For the actor of a job that another coordinator has taken, until this one is told to let go of it. */
export function takenJob(id: string): Handlers<typeof JobProtocol> {
  return deaf(() => new GridError('UNREACHABLE', `job ${id} is moving to another coordinator`, { fix: 'try again in a moment' }));
}

function deaf(refusal: () => GridError): Handlers<typeof JobProtocol> {
  const unheard = (): void => {};
  const refuse = (): never => {
    throw refusal();
  };
  return {
    leased: unheard,
    vote: unheard,
    votes: unheard,
    offer: unheard,
    attempt: unheard,
    checkpoint: unheard,
    report: unheard,
    decided: unheard,
    abort: unheard,
    warn: unheard,
    progress: unheard,
    shardFailed: unheard,
    reopened: unheard,
    jobEnded: unheard,
    control: refuse,
    summary: refuse,
    snapshot: refuse,
  };
}
