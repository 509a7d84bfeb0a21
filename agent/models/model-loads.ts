import type { Transfer } from '#agent/bundle/transfer.ts';
import type { ModelDelivery } from '#contract/agent/agent-link.ts';
import type { Context } from '#runtime/actor/actor.ts';
import { messageOf } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';

import { deliveredHashes, type ModelFiles } from './model-files.ts';
import type { Engine } from './model-usage.ts';
import type { LoadOrder, ModelsProtocol } from './models.protocol.ts';
import { filesOf, hashesOf, identityOf, hasUsableFiles, type ModelOffer } from './offered-model.ts';
import type { Served, ServedModels, ServingArgs } from './served-models.ts';
import type { UpstreamOffers } from './upstream-offers.ts';

interface LoadParts extends Pick<ServingArgs, 'host' | 'log' | 'send'> {
  readonly context: Context<typeof ModelsProtocol>;
  readonly served: ServedModels;
  readonly files: ModelFiles;
  readonly upstreams?: UpstreamOffers | undefined;
  readonly peers?: Transfer['peers'];
  readonly transfer: (signal: AbortSignal) => Transfer;
}

interface PendingLoad {
  /** Undefined if there is no download, and the load only waits for the previous model of this name to unload. */
  readonly download?: AbortController;
  /** The files that must not be evicted meanwhile. */
  readonly hashes: readonly string[];
  /** The grid's latest order for this name, which is carried out when the wait is over. Null after an unload. */
  wanted: LoadOrder | null;
}

/** Carries out the grid's orders to load and unload whole models, and downloads their files. */
export class ModelLoads {
  readonly #parts: LoadParts;
  readonly #offered: ModelOffer[];
  /** Models that wait for their download, or for another model of the same name to unload. */
  readonly #pending = new Map<string, PendingLoad>();

  constructor(offered: readonly ModelOffer[], parts: LoadParts) {
    this.#offered = [...offered];
    this.#parts = parts;
  }

  /** The models that are loaded or still wanted. */
  get engines(): Engine[] {
    const whole = [...this.#parts.served.all].flatMap(([model, { inference }]): Engine[] => (inference.absent ? [] : [[model, inference]]));
    const fetching = [...this.#pending].flatMap(([model, { wanted }]): Engine[] => (wanted === null ? [] : [[model, undefined]]));
    return [...whole, ...fetching];
  }

  /** The files that must stay on the disk. */
  get hashesInUse(): string[] {
    const whole = [...this.#parts.served.all.values()].flatMap(({ offer, inference }) => (inference.absent ? [] : hashesOf(offer)));
    return [...[...this.#pending.values()].flatMap(({ hashes }) => hashes), ...whole];
  }

  load(order: LoadOrder): void {
    const { context, served } = this.#parts;
    const { model, sha256, file } = order;
    const pending = this.#pending.get(model);
    if (pending !== undefined) return void (pending.wanted = order);
    const known = served.all.get(model);
    const hasProjector = ({ projector }: ModelOffer): boolean => file === undefined || projector?.sha256 === file.projector?.sha256;
    const same = [...this.#offered, ...(this.#parts.upstreams?.all ?? [])].filter((o) => identityOf(o) === sha256);
    const isCurrent = (offer: ModelOffer): boolean => ('engine' in offer ? same[0] === offer : hasProjector(offer));
    // The grid may have stored the file before, with its own context.
    const hasContext = file !== undefined || same[0] === undefined || 'engine' in same[0] || same[0].contextSize === known?.use.contextSize;
    if (known !== undefined && !(served.isAsOrdered(known, order) && isCurrent(known.offer) && hasContext)) {
      // The grid has given the name to another model, or the model has other settings, another projector or another server.
      served.remove(model);
      const next: PendingLoad = { hashes: hashesOf(known.offer), wanted: order };
      this.#pending.set(model, next);
      return context.pipe(known.inference.unload(), () => {
        this.#pending.delete(model);
        if (next.wanted !== null) this.load(next.wanted);
      });
    }
    // The grid's copy of a model may lack the projector that this machine has.
    const offer = same
      .map((o) => (file !== undefined && file.projector === undefined ? { ...o, projector: undefined } : o))
      .find(hasProjector);
    if (offer !== undefined && (known?.inference.ready === true || hasUsableFiles(offer, file !== undefined)))
      return this.#start(model, known ?? served.add(model, offer, order), order);
    if (file !== undefined) return this.#fetchFiles(order, file);
    served.reportState(model, 'failed', 0, 'this machine does not have the file any more');
  }

  unload(model: string): void {
    const { context, served, log } = this.#parts;
    const pending = this.#pending.get(model);
    if (pending !== undefined) {
      pending.wanted = null;
      return served.reportState(model, 'unloaded', 0);
    }
    const inference = served.all.get(model)?.inference;
    if (inference === undefined) return;
    context.pipe(inference.unload(), (result) => {
      if (!result.ok) log.warn({ model, error: result.error }, 'model not unloaded cleanly');
    });
  }

  unloadAll(reason: string): void {
    this.abortDownloads(reason);
    for (const model of new Set([...this.#pending.keys(), ...this.#parts.served.all.keys()])) this.unload(model);
  }

  abortDownloads(reason: string): void {
    for (const { download } of this.#pending.values()) download?.abort(new Error(reason));
  }

  /** Aborts the downloads of models that were unloaded meanwhile. Otherwise they continue, for a later load. */
  abortUnwanted(): void {
    for (const { download, wanted } of this.#pending.values()) if (wanted === null) download?.abort(new Error('its machine is in use'));
  }

  #start(model: string, one: Served, order: LoadOrder): void {
    const { context, served, files, host, log, peers } = this.#parts;
    const { offer, inference } = one;
    // Offer the model's files to peers at each load, because an earlier run of the agent may have downloaded them.
    for (const { path, sha256, size } of order.file === undefined || 'engine' in offer ? [] : filesOf(offer))
      peers?.offer({ sha256, size, use: { model }, file: diskFile(path, size) });
    // The model was loaded in an earlier session, so it only has to be reported again.
    if (inference.ready) return served.reportState(model, 'ready', inference.memoryBytes);
    void files.used(identityOf(offer), new Date(host.clock.wall()));
    context.pipe(served.load(one, order), (result) => {
      if (!result.ok) log.warn({ model, error: result.error }, 'model not loaded');
    });
  }

  /** Downloads the files, and then loads the model if it is still wanted. */
  #fetchFiles(order: LoadOrder, file: ModelDelivery): void {
    const { context, served, files, transfer, log, send } = this.#parts;
    const { model, sha256 } = order;
    const download = new AbortController();
    const pending: PendingLoad = { download, hashes: deliveredHashes(sha256, file), wanted: order };
    this.#pending.set(model, pending);
    const report = (receivedBytes: number): void => {
      if (pending.wanted?.sha256 === sha256) send({ type: 'modelState', model, state: 'downloading', memoryBytes: 0, receivedBytes });
    };
    context.pipe(files.fetch(model, sha256, file, transfer(download.signal), report), (result) => {
      const { wanted } = pending;
      this.#pending.delete(model);
      if (result.ok) {
        log.info({ model, bytes: file.size }, 'model fetched');
        // The model's inference host still expects the files that were replaced.
        if (served.all.get(model)?.inference.absent === true) served.remove(model);
        const at = this.#offered.findIndex((o) => identityOf(o) === sha256);
        this.#offered.splice(at < 0 ? this.#offered.length : at, 1, result.value);
      } else log.warn({ model, error: result.error }, 'model not fetched');
      if (wanted === null) return;
      if (result.ok || download.signal.aborted || wanted.sha256 !== sha256) return this.load(wanted);
      served.reportState(model, 'failed', 0, `the file could not be fetched: ${messageOf(result.error)}`);
    });
  }
}
