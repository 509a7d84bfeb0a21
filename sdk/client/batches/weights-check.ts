import type { Batch, CallableModel } from '../api/models.ts';
import type { GridApi } from '../grid-api.ts';
import { counted } from '../pack/amounts.ts';
import { uploadFile } from './responses.ts';

/**
 * Lets the user decide about a table's answers if the grid cannot identify the model's weights, as its `registrations` show. That is
 * necessary for the answers of a finished run, and for those of a server that was replaced during this run.
 *
 * A run lasts until a client has delivered its answers. So each batch names a marker file in its metadata, which that client deletes.
 */

export interface WeightsHost {
  readonly api: Pick<GridApi, 'callableModel' | 'addFile' | 'openFile' | 'deleteFile'>;
  /** Repeats `poll` until `isOver`, also through an outage of the grid. */
  readonly follow: <T>(poll: () => Promise<T>, isOver: (state: T) => boolean) => Promise<T>;
  /** False asks about all rows again. It throws if nobody can be asked. @param answers such as "3 answers" */
  readonly keepsAnswers: (cause: string, answers: string) => Promise<boolean>;
}

const hasOthers = (ids: readonly string[], known: readonly string[]): boolean => ids.some((id) => !known.includes(id));

export class WeightsCheck {
  readonly #host: WeightsHost;
  readonly #model: CallableModel;
  readonly #sameWeights: boolean;
  /** The distinct lists of the model's registrations since the last decision. */
  readonly #seen = new Map<string, readonly string[]>();
  readonly #markers = new Set<string>();
  #current: CallableModel['registrations'];
  #usesFinishedRun = false;

  constructor(host: WeightsHost, model: CallableModel, sameWeights: boolean) {
    this.#host = host;
    this.#model = model;
    this.#sameWeights = sameWeights;
    this.#current = model.registrations;
    this.saw(this.#current);
  }

  /** The metadata that marks a new batch as undelivered. */
  async newMarker(): Promise<{ undelivered?: string }> {
    if (this.#model.registrations === undefined) return {};
    return { undelivered: await this.#retry(() => uploadFile(this.#host.api, 'undelivered-table.jsonl', ['{}\n'])) };
  }

  saw(registrations: readonly string[] = []): void {
    this.#seen.set(registrations.join(), registrations);
  }

  usesStored(): void {
    this.#usesFinishedRun = true;
  }

  /** The run takes answers of this earlier batch. Whoever has cancelled a batch has ended its run. */
  async uses({ status, metadata }: Batch): Promise<void> {
    const marker = metadata?.['undelivered'];
    const read = async (id: string): Promise<string> => (await this.#host.api.openFile(id)).text();
    const isUndelivered = marker !== undefined && (await this.#retry(() => read(marker)).catch(() => null)) !== null;
    if (isUndelivered) this.#markers.add(marker);
    if (!isUndelivered || status === 'cancelled') this.#usesFinishedRun = true;
  }

  async waitedFor(batches: readonly Batch[]): Promise<void> {
    for (const marker of batches.flatMap(({ metadata }) => metadata?.['undelivered'] ?? [])) this.#markers.add(marker);
    if (this.#model.registrations === undefined) return;
    this.#current = (await this.#retry(() => this.#host.api.callableModel(this.#model.id)).catch(() => undefined))?.registrations;
    this.saw(this.#current);
  }

  /** Whether the run keeps the `count` answers that it has. */
  async keeps(count: number): Promise<boolean> {
    const cause = this.#cause();
    if (cause === null) return true;
    const isKept = count === 0 || (await this.#host.keepsAnswers(cause, counted(count, 'answer')));
    this.#usesFinishedRun = false;
    this.#seen.clear();
    this.saw(this.#current);
    return isKept;
  }

  async deliver(): Promise<void> {
    // Another client that has followed the same batch may have deleted it.
    for (const marker of this.#markers) await this.#retry(() => this.#host.api.deleteFile(marker)).catch(() => {});
  }

  #cause(): string | null {
    const { id, registrations } = this.#model;
    if (registrations === undefined || this.#sameWeights) return null;
    if (this.#usesFinishedRun) return `The grid cannot tell whether ${id} still has the weights that answered an earlier run`;
    // Servers may join or leave, but one that takes another's place may have loaded other weights.
    const lists = [...this.#seen.values()];
    const isReplaced = lists.some((one) => lists.some((other) => hasOthers(one, other) && hasOthers(other, one)));
    return isReplaced ? `A server of ${id} was restarted or reloaded after the run began, and may have other weights` : null;
  }

  #retry<T>(request: () => Promise<T>): Promise<T> {
    return this.#host.follow(request, () => true);
  }
}
