import { residencyMs } from '#actors/services/scheduling/memory-rule.ts';

import type { ReplicaReport, StageHost } from '../model-pool.protocol.ts';
import type { ReplicaEntry } from '../replica-entry.ts';
import { downloadedShare, type PipelineStage, stageReport } from './pipeline.state.ts';
import { tokenMsOf } from './plan-split.ts';
import type { PoolAccess } from './pool-access.ts';

interface PipelineView {
  /** The stages in use if the pipeline is ready, and otherwise the planned ones. */
  readonly chain: readonly PipelineStage[];
  readonly isReady: boolean;
  readonly sequences: number;
  /** The machine of a stage is being drained, and no other can replace it. */
  readonly isStranded: boolean;
}

/** Presents a pipeline (a split replica) to the pool as a replica on the device of its head: the last stage, which gets the requests. */
export class PipelineEntry {
  readonly #pool: PoolAccess;
  readonly #unload: () => void;
  #entry: ReplicaEntry | undefined;
  #device = '';
  #shown = '';

  /** @param unload ends the pipeline */
  constructor(pool: PoolAccess, unload: () => void) {
    this.#pool = pool;
    this.#unload = unload;
  }

  /** The device of the most recent head. Empty before the first plan. */
  get device(): string {
    return this.#device;
  }

  /** Whether it runs completions, or is the replica that is to be kept loaded. */
  get isBusy(): boolean {
    return this.#entry !== undefined && (this.#entry.active > 0 || this.#pool.replicas.isRequired(this.#entry));
  }

  headedBy({ device, ref }: Pick<StageHost, 'device' | 'ref'>): void {
    if (this.#entry?.ref === ref) return;
    this.remove();
    this.#device = device;
    this.#entry = this.#pool.replicas.enterSplit({ device, ref }, { devices: [device], unload: this.#unload });
  }

  remove(): void {
    if (this.#entry !== undefined) this.#pool.replicas.leaveSplit(this.#entry);
    this.#entry = undefined;
    this.#shown = '';
  }

  update({ chain, isReady, sequences, isStranded }: PipelineView): void {
    const { context, replicas, model } = this.#pool;
    const head = chain.at(-1);
    if (head !== undefined) this.headedBy(head.host);
    const entry = this.#entry;
    if (entry?.split === undefined) return;
    const share = isReady ? undefined : downloadedShare(chain);
    const state = isReady ? 'ready' : share === undefined ? 'loading' : 'downloading';
    const devices = chain.length === 0 ? [entry.device] : chain.map(({ plan }) => plan.device);
    const avoided = chain.some(({ status }) => status?.avoided === true);
    const draining = isStranded || this.#pool.isClosed();
    const now = context.clock.now();
    if (entry.loadingAt === 0 || state === 'downloading' || chain.some(({ status }) => status === null)) entry.loadingAt = now;
    if (isReady) entry.residencyEndsAt ||= now + residencyMs(now - entry.loadingAt);
    const shown = [state, share, devices, avoided, draining].join();
    if (shown === this.#shown) return;
    this.#shown = shown;
    entry.split.devices = devices;
    entry.split.tell = (terms) =>
      chain.forEach(({ host }) => host.ref.modelStanding({ model: model.name, standing: terms, isStage: true }));
    entry.avoided = avoided;
    entry.draining = draining;
    entry.engine = chain.every(({ status }) => status?.engine != null) ? (head?.status?.engine ?? null) : null;
    if (!isReady || entry.state !== 'ready') replicas.state(entry, { state, sequences, receivedBytes: share && share * model.size });
    replicas.releaseIfUnneeded(entry);
    this.#pool.changed();
  }

  report(chain: readonly PipelineStage[]): ReplicaReport {
    const now = this.#pool.context.clock.now();
    const { state = 'loading', engine = null, active = 0, sequences } = this.#entry ?? {};
    const stages = chain.map((member) => stageReport(member, now));
    const progress = state === 'downloading' ? downloadedShare(chain) : undefined;
    return {
      device: this.#device,
      state,
      memoryBytes: stages.reduce((sum, stage) => sum + stage.memoryBytes, 0),
      engine,
      active,
      sequences,
      stages,
      ...(progress !== undefined && { progress }),
      ...(chain.length > 0 && { expectedTokensPerSecond: 1_000 / tokenMsOf(chain.map(({ plan }) => plan)) }),
    };
  }
}
