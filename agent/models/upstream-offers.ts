import type { StartEngine } from '#agent/inference/engine.ts';
import { hasTokenizer } from '#agent/inference/upstream/upstream-request.ts';
import type { UpstreamTraits } from '#agent/inference/upstream/upstream-traits.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import { MAX_OFFERED_MODELS, type UpstreamReport } from '#contract/agent/upstream-report.ts';
import { UPSTREAM_CONTEXT, UPSTREAM_SEQUENCES, UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { abilitiesFrom, type ServerAbility } from '#contract/inference/server-abilities.ts';

import type { CrashRecords } from './crash-guard.ts';
import type { OfferedUpstream } from './offered-model.ts';

function writesJsonArguments({ template }: UpstreamTraits): boolean {
  if (template === undefined) return false;
  return template.calls === undefined ? !template.showsTools : template.calls.arguments === undefined;
}

/** What an offer says about the model, with defaults for what its server does not report. */
export function termsOf(sha256: string, traits: UpstreamTraits): Omit<OfferedUpstream, 'name' | 'engine'> {
  const { contextSize = UPSTREAM_CONTEXT, sequences = UPSTREAM_SEQUENCES, takesImages, modelKind: kind } = traits;
  const observed = { ...(traits.contextSize === undefined && { isContextAssumed: true as const }), ...(kind && { kind }) };
  const known: Record<ServerAbility, boolean> = {
    takesPrefill: traits.kind !== 'other',
    // Ollama refuses tools that its template would drop.
    takesTools: traits.template !== undefined || traits.kind === 'ollama',
    keepsArgumentWhitespace: writesJsonArguments(traits),
    takesTokenTypes: traits.mayLoseTokenTypes !== true,
    showsControlTokens: traits.kind === 'llama-server',
    showsEnclosingTokens: hasTokenizer(traits.kind),
  };
  const abilities = abilitiesFrom((ability) => known[ability] || undefined);
  const context = traits.inputLimit === undefined ? { contextSize } : { contextSize: traits.inputLimit, chatContextSize: contextSize };
  return { file: { sha256, size: UPSTREAM_SIZE }, ...context, sequences, takesImages, ...observed, ...abilities };
}

/** The models that this machine reaches over HTTP now. */
export class UpstreamOffers {
  /** Undefined until a server has been asked. */
  reports: UpstreamReport[] | undefined;
  onChange = (): void => {};
  /** Outlives the replicas of the servers that the grid starts. */
  readonly crashes: CrashRecords = new Map();
  readonly #byServer = new Map<string | object, readonly OfferedUpstream[]>();
  readonly #takingTools = new WeakSet<StartEngine>();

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

  /** Probes have shown how the model of this engine gets tools. */
  confirmTools(engine: StartEngine): void {
    this.#takingTools.add(engine);
    this.#report();
  }

  #report(): void {
    this.reports = this.all.map(({ file, takesImages, engine, ...offer }) => ({
      ...offer,
      ...(this.#takingTools.has(engine) && { takesTools: true as const }),
      sha256: file.sha256,
      images: takesImages,
    }));
    this.onChange();
  }

  /** The capabilities for a new session. A coordinator up to version 0.3.0 learns of the models only from these. */
  addTo(capabilities: Capabilities): Capabilities {
    const models = (this.reports ?? [])
      .filter(({ replica }) => replica === undefined)
      .map((report) => ({ ...report, size: UPSTREAM_SIZE }));
    return { ...capabilities, models: [...capabilities.models, ...models].slice(0, MAX_OFFERED_MODELS) };
  }
}
