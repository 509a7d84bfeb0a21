import { minBytesOf, type ModelNeed, needOf } from '#actors/services/models/model-need.ts';
import { MODEL_BARS } from '#contract/agent/model-bars.ts';
import { ONNX } from '#contract/gguf/gguf-onnx.ts';
import { type ModelSettings, permits } from '#contract/inference/model-settings.ts';
import { deviceMayHave, NO_RULES, type WorkScope } from '#contract/pools/pool-rules.ts';
import { insideText } from '#contract/pools/pool-words.ts';
import type { GridError } from '#runtime/errors.ts';
import type { ModelRow } from '#store/rows.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import { fitKindOf } from './fit-kind.ts';
import { acceptsImages, type ImageSupport, whyNoImages } from './image-support.ts';
import type { HostingReport, PoolRoom, RequestScope, ServingDevice } from './model-pool.protocol.ts';
import { bestCandidate, loadable, type Replica, type UsualMs } from './model-pool.state.ts';
import type { PoolSituation } from './no-replica.ts';

export interface ModelHostsArgs {
  readonly isServer?: boolean;
  readonly model: ModelRow;
  readonly stored: StoredModelRow | null;
  readonly settings: ModelSettings;
  /** Connected devices that can serve models, by id. */
  readonly serving: ReadonlyMap<string, ServingDevice>;
}

/** What a whole replica of one model needs on each device, and which devices suit it. It does not know where the model is loaded. */
export class ModelHosts {
  readonly model: ModelRow;
  readonly serving: ReadonlyMap<string, ServingDevice>;
  /** The file that the grid stores, or null. */
  stored: StoredModelRow | null;
  settings: ModelSettings;
  readonly #isServer: boolean;
  /** The memory estimates of devices with their own file. They are kept across reconnects. */
  readonly #needs = new Map<string, ModelNeed>();
  readonly #offeringImages = new Set<string>();

  constructor({ model, serving, stored, settings, isServer = false }: ModelHostsArgs) {
    this.#isServer = isServer;
    this.model = model;
    this.serving = serving;
    this.stored = stored;
    this.settings = settings;
  }

  /** Records what a device reports about its own copy of the file. */
  offered(device: string, need: ModelNeed | undefined, images: boolean): void {
    if (images) this.#offeringImages.add(device);
    else this.#offeringImages.delete(device);
    if (need !== undefined) this.#needs.set(device, need);
  }

  /** Whether the device is within the model's limits, and has its engine. */
  permits(device: string): boolean {
    return permits(this.settings, this.serving.get(device) ?? {}) && !this.lacksEngine(device);
  }

  lacksEngine(device: string): boolean {
    return this.#isOnnx && this.serving.get(device)?.runsOnnx === false;
  }

  /** Why no whole replica may be loaded on the device. @param isHead it has the last stage of a split one */
  whyNoLoad(device: string, isHead: boolean): string {
    const bar = this.serving.get(device)?.bar;
    if (bar !== undefined) return MODEL_BARS[bar];
    if (this.lacksEngine(device)) return 'its platform lacks ONNX Runtime';
    const isSplit = this.settings.split !== undefined || isHead;
    return isSplit ? 'it is split over several machines; unload it first' : 'its settings limit it to other devices';
  }

  mayHave(device: string, scope: RequestScope): boolean {
    const one = this.serving.get(device);
    return deviceMayHave(one?.rules ?? NO_RULES, one ?? {}, scope) && permits(scope.limits ?? {}, one ?? { device });
  }

  poolsOf(device: string): readonly string[] {
    return this.serving.get(device)?.pools ?? [];
  }

  /** The connected devices that are not permitted to run the work of any of these scopes. */
  outside(scopes: readonly WorkScope[]): string[] {
    return [...this.serving.keys()].filter((device) => !scopes.some((scope) => this.mayHave(device, scope)));
  }

  /** Words for the devices that may have the work, as in "in the pool a". Null if that is every connected device. */
  insideText(scope: WorkScope): string | null {
    const outsider = [...this.serving.values()].find(({ device }) => !this.mayHave(device, scope));
    return outsider === undefined ? null : insideText(outsider.rules ?? NO_RULES, scope);
  }

  /** What another coordinator needs to apply the device pools to these devices. */
  membersOf(devices: readonly string[]): PoolRoom['members'] {
    const rules = this.serving.get(devices[0] ?? '')?.rules ?? NO_RULES;
    const pools = new Map(devices.map((device) => [device, this.poolsOf(device)]));
    const isUnpooled = rules.admitted.size + rules.bound.size === 0 && [...pools.values()].every(({ length }) => length === 0);
    return isUnpooled ? undefined : { rules, pools };
  }

  /** The model's memory with the fewest parallel sequences that the settings allow. */
  get minBytes(): number {
    return minBytesOf(this.#need);
  }

  /** Whether a connected device has the memory for a whole replica, which the settings do not rule out. */
  get fitsWhole(): boolean {
    return this.settings.split === undefined && this.#fitting.length > 0;
  }

  /** Whether the device could be given the stored file now. */
  canHold(device: ServingDevice): boolean {
    return this.stored !== null && bestCandidate([device], this.minBytes) !== undefined;
  }

  needAt(device: string): ModelNeed {
    if (this.#isServer) return { needsBytes: 0, isServer: true };
    return needOf(this.model, this.storedFor(device), this.#needs.get(device), this.settings);
  }

  /** The stored model as this device gets it. A device that cannot use the projector neither downloads it nor needs its memory. */
  storedFor(device: string): StoredModelRow | null {
    const { stored } = this;
    return stored === null || this.acceptsImages(device) ? stored : { ...stored, projector: undefined };
  }

  acceptsImages(device: string): boolean {
    return this.#isServer || acceptsImages(this.#imageSupport, device);
  }

  whyNoImages(): GridError | null {
    return whyNoImages(this.#imageSupport, this.model.name);
  }

  /**
   * Where to load next. Prefers a device that is not avoided (in use, hot or on battery), then one whose GPUs hold the model, then one that
   * had it before.
   *
   * @param known the replicas of devices that have, or have had, the file
   * @param fresh the devices that could download it
   */
  best<R extends Replica>(
    known: readonly R[],
    fresh: readonly ServingDevice[],
    now: number,
    usualMs: UsualMs,
  ): R | ServingDevice | undefined {
    const gpusHold = (device: string): boolean => this.#gpusHold(device);
    const rank = ({ device, avoided }: Pick<Replica, 'device' | 'avoided'>): number => (avoided ? 2 : 0) + (gpusHold(device) ? 0 : 1);
    const replica = loadable(known, now, gpusHold, usualMs);
    const candidate = bestCandidate(fresh, this.minBytes);
    return replica !== undefined && (candidate === undefined || rank(replica) <= rank(candidate)) ? replica : candidate;
  }

  /** The part of a pool's report that does not depend on its replicas. */
  get report(): Omit<HostingReport, 'replicas'> {
    const { model, stored, settings } = this;
    const fitting = stored === null ? [] : this.#fitting;
    return {
      model,
      stored,
      settings,
      needsBytes: stored === null ? null : this.#need.needsBytes,
      minBytes: stored === null ? null : this.minBytes,
      fitsOn: fitting.map(({ name }) => name).sort(),
      fitsGpusOf: fitting.flatMap(({ device, name }) => (this.#gpusHold(device) ? [name] : [])).sort(),
    };
  }

  get situation(): Pick<PoolSituation, 'model' | 'serving' | 'needsBytes' | 'isOnnx'> {
    return { model: this.model.name, serving: this.serving, isOnnx: this.#isOnnx, needsBytes: this.stored === null ? null : this.minBytes };
  }

  get #isOnnx(): boolean {
    return this.stored?.header.architecture === ONNX;
  }

  get #need(): ModelNeed {
    return needOf(this.model, this.stored, undefined, this.settings);
  }

  get #fitting(): ServingDevice[] {
    const { minBytes } = this;
    return [...this.serving.values()].filter((one) => permits(this.settings, one) && fitKindOf(one, minBytes, this.#isOnnx) !== 'none');
  }

  get #imageSupport(): ImageSupport {
    return { stored: this.stored, serving: this.serving, offering: this.#offeringImages };
  }

  #gpusHold(device: string): boolean {
    return !this.#isOnnx && (this.serving.get(device)?.gpuBytes ?? 0) >= minBytesOf(this.needAt(device));
  }
}
