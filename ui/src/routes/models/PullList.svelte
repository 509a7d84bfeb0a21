<script lang="ts">
  import { SvelteSet } from 'svelte/reactivity';

  import type { ModelReport, PullReport } from '#contract/inference/models.ts';

  import { useNow, useSession } from '../../app/context.ts';
  import { modelHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import { bytes, clock, percent } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import { isPulling, type StateLabel } from './model-state.ts';
  import TrialReport from './TrialReport.svelte';

  /** Running and failed pulls, and those that ended while this page was open. `started` are the pulls that this page started. */
  const { started, models }: { started: readonly PullReport[]; models: readonly ModelReport[] } = $props();
  const { http } = useSession();
  const now = useNow();
  const POLL_MS = 1_000;
  const watched = new SvelteSet<string>();
  const list = usePolled(load, () => [], POLL_MS);
  const action = new Action();

  async function load(): Promise<PullReport[]> {
    const pulls = await http.pulls();
    for (const pull of pulls) if (isPulling(pull) || started.some(({ id }) => id === pull.id)) watched.add(pull.id);
    return pulls;
  }

  const shown = $derived.by(() => {
    const all = [...(list.value ?? []), ...started.filter(({ id }) => !watched.has(id))];
    const latest = [...new Map(all.map((pull) => [pull.name, pull])).values()];
    const isWanted = (pull: PullReport): boolean => isPulling(pull) || watched.has(pull.id) || (pull.state === 'failed' && !pull.cancelled);
    return latest.filter((pull) => isWanted(pull) && !pull.dismissed);
  });

  function stateOf(pull: PullReport): StateLabel {
    const { state, received, size, resumesAt, cancelled } = pull;
    if (cancelled) return { kind: 'idle', text: isPulling(pull) ? 'cancelling' : 'cancelled' };
    if (state === 'failed') return { kind: 'failed', text: 'failed' };
    if (state === 'done') return { kind: 'agreed', text: `done, ${bytes(size)}` };
    if (state === 'checking') return { kind: 'running', text: pull.step ?? 'checking and storing' };
    if (resumesAt !== undefined) return { kind: 'retrying', text: `rate limited until ${clock(resumesAt, now.current, 'seconds')}` };
    return { kind: 'running', text: size === null ? 'looking up the files' : `downloading ${bytes(received)} of ${bytes(size)} (${percent(received, size)})` };
  }
  const cancel = ({ id }: PullReport): Promise<boolean> => action.run(() => http.cancelPull(id));
  const dismiss = ({ id }: PullReport): Promise<boolean> => action.run(() => http.dismissPull(id).then(() => list.refresh()));
</script>

{#if shown.length > 0}
  <Section title="Pulls">
    {#if list.problem}<Problem problem={list.problem} title="The pulls could not be read." again />{/if}
    {#if action.problem}<Problem problem={action.problem} title="The request failed." />{/if}
    <ul>
      {#each shown as pull (pull.id)}
        {const { kind, text } = $derived(stateOf(pull))}
        <li>
          <p>
            <b>{#if pull.state === 'done'}<a href={modelHref(pull.name)}>{pull.name}</a>{:else}{pull.name}{/if}</b>
            <span class="quiet">{pull.file ?? pull.source}</span>
          </p>
          <div class="state">
            <p><Cell {kind} /> {text}</p>
            {#if isPulling(pull)}<progress aria-label="Download of {pull.name}" max={pull.size ?? 1} value={pull.received}></progress>{/if}
          </div>
          {#if isPulling(pull)}
            <Button aria-label="Cancel the pull of {pull.name}" busy={pull.cancelled === true} onclick={() => cancel(pull)}>Cancel</Button>
          {:else}
            <Button aria-label="Dismiss the pull of {pull.name}" onclick={() => dismiss(pull)}>Dismiss</Button>
          {/if}
          {#if pull.state === 'done' && pull.engineNote}<p class="reason"><Sentence text={pull.engineNote} /></p>{/if}
          {#if pull.reason !== null && (!pull.cancelled || pull.fix !== null)}
            <p class="reason" role="alert"><Sentence text={pull.reason} /> {#if pull.fix}<Sentence text={pull.fix} />{/if}</p>
          {/if}
          {#if pull.state === 'done'}
            <div class="reason"><TrialReport name={pull.name} trial={models.find(({ name }) => name === pull.name)?.trial} /></div>
          {/if}
        </li>
      {/each}
    </ul>
  </Section>
{/if}

<style>
  li {
    display: grid;
    grid-template-columns: minmax(0, 1fr) minmax(0, 1fr) 84px;
    gap: var(--sp-2) var(--sp-4);
    align-items: center;
    padding: var(--sp-2) 0;
    border-top: 1px solid var(--line);
  }
  b {
    margin-right: var(--sp-2);
  }
  .state :global(svg) {
    margin-right: var(--sp-1);
  }
  progress {
    display: block;
    width: 100%;
    height: 8px;
    margin-top: var(--sp-1);
    background: var(--line);
    border: 0;
    appearance: none;
  }
  progress::-webkit-progress-bar {
    background: var(--line);
  }
  progress::-webkit-progress-value {
    background: var(--cobalt);
  }
  progress::-moz-progress-bar {
    background: var(--cobalt);
  }
  .reason {
    grid-column: 1 / -1;
    color: var(--ink-2);
  }
  @media (max-width: 640px) {
    li {
      grid-template-columns: minmax(0, 1fr) 84px;
    }
    li > p:first-child {
      grid-column: 1 / -1;
    }
  }
</style>
