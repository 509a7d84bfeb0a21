import type { StartEngine } from '#agent/inference/engine.ts';
import { KINDS } from '#agent/inference/upstream/server-kinds.ts';
import type { UpstreamTraits } from '#agent/inference/upstream/upstream-traits.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import { MAX_OFFERED_MODELS, type UpstreamReport } from '#contract/agent/upstream-report.ts';
import { UPSTREAM_CONTEXT, UPSTREAM_SEQUENCES, UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { abilitiesFrom, type ServerAbilities } from '#contract/inference/server-abilities.ts';

import type { CrashRecords } from './crash-guard.ts';
import type { OfferedUpstream } from './offered-model.ts';

function writesJsonArguments(template: UpstreamTraits['template']): boolean {
  if (template === undefined) return false;
  return template.calls === undefined ? !template.showsTools : template.calls.arguments === undefined;
}

function observedAbilities({ template, ...traits }: UpstreamTraits): ServerAbilities<boolean> {
  return {
    takesPrefill: traits.continuesMessages,
    takesTools: template !== undefined || traits.listsTools,
    keepsArgumentWhitespace: writesJsonArguments(template),
    takesLogitBias: traits.vocabularySize !== undefined,
    stopsReasoning: !traits.canReason || (template !== undefined && (template.reasoning === undefined || template.hasThinkingSwitch)),
    readsImages: traits.takesImages,
    takesTokenTypes: traits.mayLoseTokenTypes !== true,
  };
}

/** What an offer says about the model, with defaults for what its server does not report. */
export function termsOf(sha256: string, traits: UpstreamTraits): Omit<OfferedUpstream, 'name' | 'engine'> {
  const { contextSize = UPSTREAM_CONTEXT, sequences = UPSTREAM_SEQUENCES, takesImages = true, modelKind: kind, weights } = traits;
  const observed = {
    ...(traits.contextSize === undefined && { isContextAssumed: true as const }),
    ...(kind && { kind }),
    ...(weights !== undefined && { weights }),
  };
  const shown = observedAbilities(traits);
  const abilities = abilitiesFrom((ability) => KINDS[traits.kind].abilities.includes(ability) || shown[ability] || undefined);
  const context = traits.inputLimit === undefined ? { contextSize } : { contextSize: traits.inputLimit, chatContextSize: contextSize };
  return { file: { sha256, size: UPSTREAM_SIZE }, ...context, sequences, takesImages, ...observed, ...abilities };
}

/** What a server reveals only to a request, or once it has loaded the model. */
type LateObservation = Partial<Pick<UpstreamReport, 'takesTools' | 'contextSize' | 'isContextAssumed'>>;

/** The models that this machine reaches over HTTP now. */
export class UpstreamOffers {
  /** Undefined until a server has been asked. */
  reports: UpstreamReport[] | undefined;
  onChange = (): void => {};
  /** Outlives the replicas of the servers that the grid starts. */
  readonly crashes: CrashRecords = new Map();
  readonly #byServer = new Map<string | object, readonly OfferedUpstream[]>();
  readonly #observed = new WeakMap<StartEngine, LateObservation>();

  get all(): OfferedUpstream[] {
    // A long list of an upstream must not hide a server that the grid has started.
    return [...this.#byServer.values()]
      .flat()
      .sort((a, b) => Number(!a.replica) - Number(!b.replica))
      .slice(0, MAX_OFFERED_MODELS);
  }

  /** Replaces the models of one server. */
  set(server: string | object, offers: readonly OfferedUpstream[]): void {
    if (offers.length === 0) this.#byServer.delete(server);
    else this.#byServer.set(server, offers);
    this.#report();
  }

  /** Changes the report of this engine's model, without ending its requests. */
  observe(engine: StartEngine, observed: LateObservation): void {
    this.#observed.set(engine, { ...this.#observed.get(engine), ...observed });
    this.#report();
  }

  #report(): void {
    // An agent has one replica of a model, which uses the first server that lists it.
    const used = [...Map.groupBy(this.all, ({ file }) => file.sha256).values()].flatMap((same) => same.slice(0, 1));
    this.reports = used.map(({ file, takesImages, engine, ...offer }) => ({
      ...offer,
      ...this.#observed.get(engine),
      sha256: file.sha256,
      images: takesImages,
    }));
    this.onChange();
  }

  /** The capabilities for a new session. */
  addTo(capabilities: Capabilities): Capabilities {
    const models = (this.reports ?? [])
      .filter(({ replica }) => replica === undefined)
      .map((report) => ({ ...report, size: UPSTREAM_SIZE }));
    return { ...capabilities, models: [...capabilities.models, ...models].slice(0, MAX_OFFERED_MODELS) };
  }
}
