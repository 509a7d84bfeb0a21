import type { Context } from '#runtime/actor/actor.ts';

import type { ModelHosts } from './model-hosts.ts';
import type { ModelPoolProtocol } from './model-pool.protocol.ts';
import type { Replicas } from './replicas.ts';
import type { RequestQueues } from './request-queues.ts';
import type { ServerReplicas } from './servers/server-replicas.ts';
import type { Splits } from './split/splits.ts';

/** What a model's pool has: the machines that could run the model, its whole and split replicas, and the waiting requests. */
export interface PoolParts {
  readonly context: Context<typeof ModelPoolProtocol>;
  readonly hosts: ModelHosts;
  readonly replicas: Replicas;
  readonly splits: Splits;
  readonly queues: RequestQueues;
  /** Present if the replicas are jobs. */
  readonly servers?: ServerReplicas | undefined;
}
