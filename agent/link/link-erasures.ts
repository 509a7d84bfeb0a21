import { withoutJobData } from '#agent/attempt/without-job-data.ts';
import { workerOwnerOf } from '#agent/attempt/worker-seats.ts';
import { erasureMatcher, tenantsOf } from '#agent/erasure/job-data.ts';
import type { GenerationLogs } from '#agent/models/generation-logs.ts';
import type { ModelsRef } from '#agent/models/models.protocol.ts';
import type { AgentHello } from '#contract/agent/agent-link.ts';
import {
  type DataScope,
  distinctScopes,
  type EraseOrder,
  MAX_HELD_SCOPES,
  scopeText,
  UNKNOWN_SCOPE,
} from '#contract/agent/erasure-link.ts';
import type { PromptScope } from '#contract/inference/generation.ts';
import { SERVER_UNLOADED } from '#contract/inference/model-server.ts';

import type { LinkArgs } from './link-args.ts';
import type { LinkAttempts } from './link-attempts.ts';
import type { LinkResults } from './link-results.ts';
import type { LinkContext } from './link.protocol.ts';
import type { Uplink } from './uplink.ts';

/** The interval for removing job data whose cache time is over. */
const EXPIRE_MS = 20_000;
const UNLOAD = { timeoutMs: 120_000 };
/** The failure that is reported for erased work. The grid has usually taken that work back already, and then ignores it. */
const ERASED = { reason: 'its machine was ordered to erase the data of the job', fault: 'machine' } as const;

interface Parts {
  readonly uplink: Uplink;
  readonly attempts: LinkAttempts;
  readonly results: LinkResults;
  readonly models: ModelsRef;
  readonly logs: GenerationLogs;
}

/** Carries out the grid's orders to erase: it ends the work that they concern, has its data removed, and then confirms. */
export class LinkErasures {
  readonly #context: LinkContext;
  readonly #args: LinkArgs;
  readonly #parts: Parts;
  /** The engines of these models may have prompts of these scopes in their memory. */
  readonly #prompts = new Map<string, { readonly model: string; readonly scope: DataScope }>();

  constructor(context: LinkContext, args: LinkArgs, parts: Parts) {
    const { jobData, log } = args;
    this.#context = context;
    this.#args = args;
    this.#parts = parts;
    if (jobData === undefined) return;
    const expire = (): void =>
      context.pipe(jobData.expire(), (result) => {
        if (!result.ok) log.warn({ error: withoutJobData(result.error) }, 'expired job data was not removed');
      });
    expire();
    context.every(EXPIRE_MS, expire);
  }

  inventory(): Pick<AgentHello, 'scopes'> {
    const scopes = distinctScopes([...(this.#args.jobData?.scopes() ?? []), ...Array.from(this.#prompts.values(), ({ scope }) => scope)]);
    return { scopes: scopes.slice(0, MAX_HELD_SCOPES) };
  }

  recordPrompt({ model, tenant = UNKNOWN_SCOPE.tenant, pools }: { readonly model: string } & PromptScope): void {
    const scope = pools === undefined ? { tenant } : { tenant, pools };
    this.#prompts.set(`${model} ${scopeText(scope)}`, { model, scope });
    this.#args.jobData?.holdings.recordPrompt(model, scope);
  }

  erase(orders: readonly EraseOrder[]): void {
    const { jobData, log } = this.#args;
    const { uplink, attempts, results } = this.#parts;
    if (jobData === undefined) return;
    const concerns = erasureMatcher(orders);
    for (const command of attempts.commands()) {
      if (!concerns(command.job, command.terms.scope)) continue;
      uplink.failed(command, ERASED);
      attempts.stop(command.fence);
    }
    const servers = jobData.retireHomes(orders);
    for (const command of attempts.commands())
      if (servers.has(command.process?.server?.sha256 ?? '')) attempts.release(command, SERVER_UNLOADED);
    attempts.seats.end((command) => concerns(workerOwnerOf(command), command.terms.scope));
    this.#args.peerService?.stopSeeds(concerns);
    const jobs = jobData.jobsOf(orders);
    // A vote that is being written must be in the journal before that is replaced.
    this.#context.pipe(results.written(), () => {
      results.drop(jobs, ERASED);
      const erasures = [jobData.erase(orders), ...tenantsOf(orders).map((tenant) => this.#erasePrompts(tenant))];
      this.#context.pipe(Promise.all(erasures), (result) => {
        if (!result.ok) return log.warn({ error: withoutJobData(result.error) }, 'job data was not erased; the grid will ask again');
        log.info({ orders: orders.length }, 'erased job data');
        uplink.send({ type: 'erased', ids: orders.map(({ id }) => id) });
      });
    });
  }

  /** Unloads the models that have seen the tenant's prompts. Only the end of an engine's process removes all that it has of a prompt. */
  async #erasePrompts(tenant: string): Promise<void> {
    const prompts = [...this.#prompts].filter(([, { scope }]) => scope.tenant === tenant);
    if (prompts.length === 0) return;
    const names = [...new Set(prompts.map(([, { model }]) => model))];
    for (const [key] of prompts) this.#prompts.delete(key);
    try {
      await this.#parts.models.unloadNow(names, UNLOAD);
    } catch (error) {
      for (const [key, prompt] of prompts) this.#prompts.set(key, prompt);
      throw error;
    }
    this.#parts.logs.forgetModels(names);
  }
}
