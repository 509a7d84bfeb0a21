import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { Context } from '#runtime/actor/actor.ts';

import type { Changes } from './changes.ts';
import type { DeploymentProtocol } from './deployment.protocol.ts';
import type { Mailboxes } from './mailboxes.ts';
import type { Streams } from './streams.ts';

export interface DeploymentArgs {
  readonly services: Services;
  readonly jobs: Pick<JobService, 'submit' | 'call' | 'control'>;
  readonly id: string;
  readonly epoch: number;
  /** For tests: the shards and bytes after which a worker's job is replaced. */
  readonly shardsPerJob?: number | undefined;
  readonly bytesPerJob?: number | undefined;
}

/** What the parts of one DeploymentActor share. */
export interface DeploymentParts {
  readonly context: Context<typeof DeploymentProtocol>;
  readonly args: DeploymentArgs;
  readonly changes: Changes;
  readonly mailboxes: Mailboxes;
  readonly streams: Streams;
  /** Makes the actor process its pending timers, reports and calls. */
  readonly wake: () => void;
}
