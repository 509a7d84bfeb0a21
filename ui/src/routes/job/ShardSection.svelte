<script lang="ts">
  import { SHARD_STATES } from '#contract/jobs/job-states.ts';

  import CellGrid from '../../charts/CellGrid.svelte';
  import { type CellKind, isStopped, kindOfState, labelsOf } from '../../charts/cell-kinds.ts';
  import { tallyCells } from '../../charts/grid-paint.ts';
  import Legend from '../../charts/Legend.svelte';
  import { nextShardIn } from '../../charts/next-shard.ts';
  import type { JobView } from '../../live/job-watch.ts';
  import { count } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';

  /** All shards of a job as cells. If a cell has several shards, those of the selected cell are also drawn singly below. */
  interface Props {
    view: JobView;
    selected: number | null;
    onchoose: (shard: number) => void;
  }
  const { view, selected, onchoose }: Props = $props();

  let perCell = $state(1);
  let wanted = $state('');
  const shards = $derived(view.states.length);
  const runStart = $derived(selected === null ? 0 : Math.floor(selected / perCell) * perCell);
  const stopped = $derived(isStopped(view.summary?.state));
  const kinds = $derived(SHARD_STATES.map((state) => kindOfState(state, stopped)));
  const labels = $derived(labelsOf(view.summary?.state));
  /** An open job lists every possible state, so that the legend does not move. A finished job lists only those that occur. */
  const legend = $derived.by(() => {
    const all: CellKind[] = ['agreed', ...(view.summary?.verified ? (['voting'] as const) : []), 'running', 'failed', 'waiting', ...(view.summary?.hasMerge || stopped ? (['blocked'] as const) : [])];
    if (view.summary?.finishedAt === null) return all;
    const seen = new Set(view.states);
    return all.filter((kind) => kinds.some((one, byte) => one === kind && seen.has(byte)));
  });

  function describe(from: number, to: number): string {
    if (to - from === 1) return `Shard ${count(from)}, ${labels[kinds[view.states[from] ?? 0] ?? 'waiting']}`;
    const tally = tallyCells(view.states, kinds, from, to);
    const parts = [`${tally.accepted} done`, `${tally.working} running or queued`, `${tally.failed} failed`, `${tally.waiting} ${stopped ? 'stopped or not run' : 'waiting'}`];
    return `Shards ${count(from)} to ${count(to - 1)}: ${parts.filter((part) => !part.startsWith('0 ')).join(', ')}`;
  }

  const failed = $derived(view.summary?.counts.failed ?? 0);
  function toFailed(): void {
    const next = nextShardIn(view.states, 'failed', selected);
    if (next !== null) onchoose(next);
  }
  function onsubmit(event: SubmitEvent): void {
    event.preventDefault();
    const shard = Number(wanted);
    if (Number.isInteger(shard) && shard >= 0 && shard < shards) onchoose(shard);
  }
</script>

{#snippet controls()}
  {#if shards > 1}
    <div class="controls">
    {#if failed > 0}<button type="button" onclick={() => toFailed()}>Next failed</button>{/if}
    <form class="footnote" {onsubmit}>
      <label class="footnote">Go to shard <input type="number" min="0" max={shards - 1} step="1" required bind:value={wanted} placeholder="0 – {count(shards - 1)}" /></label>
    </form>
    </div>
  {/if}
{/snippet}

<Section title="Shards" hint={perCell === 1 ? 'each cell is one shard' : `each cell is ${count(perCell)} shards; it fills as they are done`} {controls}>
  <CellGrid
    states={view.states}
    version={view.version}
    {kinds}
    {describe}
    count={shards}
    {selected}
    {onchoose}
    onscale={(scale) => (perCell = scale)}
    label="Shards of the job. Arrow keys move from cell to cell, Enter inspects."
  >
    <Legend kinds={legend} {labels} />
  </CellGrid>
  {#if perCell > 1 && selected !== null}
    <div class="run">
      <h3 class="caption">Shards {count(runStart)} to {count(Math.min(runStart + perCell, shards) - 1)}</h3>
      <CellGrid
        states={view.states}
        version={view.version}
        {kinds}
        {describe}
        first={runStart}
        count={Math.min(perCell, shards - runStart)}
        maxHeight={90}
        {selected}
        {onchoose}
        label="The shards of the selected cell, one cell each. Arrow keys move from cell to cell, Enter inspects."
      />
    </div>
  {/if}
</Section>

<style>
  .controls {
    display: flex;
    align-items: baseline;
    gap: var(--sp-4);
  }
  form,
  label {
    display: flex;
    align-items: baseline;
    gap: var(--sp-2);
  }
  input {
    width: 108px;
    height: 24px;
    padding: 0 6px;
    color: var(--ink);
    background: var(--field);
    border: 1px solid var(--line-strong);
    border-radius: var(--r-1);
    appearance: textfield;
  }
  input::-webkit-inner-spin-button {
    appearance: none;
  }
  .run {
    margin-top: var(--sp-3);
  }
  button {
    color: var(--signal);
    font-size: var(--fs-1);
    text-decoration: underline;
    text-underline-offset: 3px;
  }
  h3 {
    margin-bottom: var(--sp-2);
    font-weight: 520;
  }
</style>
