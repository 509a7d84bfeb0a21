import type { StageSpec } from '#contract/agent/stage-link.ts';
import type { SliceDelivery } from '#contract/gguf/range-table.ts';
import type { LayerRange } from '#contract/gguf/split-architectures.ts';
import type { Context } from '#runtime/actor/actor.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { ModelRow } from '#store/rows.ts';

import type { HostQuery, ModelPoolProtocol, StageHost } from '../model-pool.protocol.ts';
import type { Replicas } from '../replicas.ts';
import type { MachineWithLayers } from './choose-plan.ts';
import type { SplitNeed } from './split-model.ts';
import type { StageFailures } from './stage-failures.ts';

/** What a pipeline (one replica of a split model) needs from the model pool in which it runs. */
export interface PoolAccess {
  readonly context: Context<typeof ModelPoolProtocol>;
  readonly log: Log;
  readonly model: ModelRow;
  readonly need: SplitNeed;
  readonly replicas: Replicas;
  readonly failures: StageFailures;
  /** Asks the best devices of all coordinators, and those in `include`, for their free memory. `only` overrides parts of the query. */
  survey(include: readonly string[], only?: Partial<HostQuery>): Promise<readonly StageHost[]>;
  /** The hosts that can take a stage of this pipeline now, or of a new one, each with the layers that it already has in stock. */
  machinesOf(hosts: readonly StageHost[], pipeline?: string): MachineWithLayers[];
  /** False for a device in quarantine, and for one outside the model's limits. */
  allows(host: StageHost): boolean;
  specOf(layers: LayerRange, sequences: number): StageSpec;
  delivery(): Promise<Omit<SliceDelivery, 'layers'>>;
  hasQueue(): boolean;
  /** The model was removed or replaced. */
  isClosed(): boolean;
  /** Queued requests may have become servable, or can no longer be served. */
  changed(): void;
}
