<script lang="ts">
  import type { JobSummary } from '#contract/api/live.ts';
  import { inputLabel, type ShardReport } from '#contract/api/shard-reports.ts';

  import { useNow } from '../../app/context.ts';
  import { isStopped, kindOfState, labelsOf, stateOfByte } from '../../charts/cell-kinds.ts';
  import type { JobView } from '../../live/job-watch.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import CheckField from '../../parts/CheckField.svelte';
  import { count, duration, orDash, percent } from '../../parts/format.ts';
  import type { ShardPage } from './shard-pages.ts';
  import { runTimeOf } from './shard-reports.svelte.ts';

  /** One page of shards, named by their input. The page follows the selection. */
  interface Props {
    view: JobView;
    summary: JobSummary;
    page: ShardPage;
    reports: ReadonlyMap<number, ShardReport> | null;
    selected: number;
    onlyFailed: boolean;
    onchoose: (shard: number) => void;
  }
  let { view, summary, page, reports, selected, onlyFailed = $bindable(), onchoose }: Props = $props();
  const now = useNow();
  const labels = $derived(labelsOf(summary.state));

  function nameOf(shard: number, report: ShardReport | undefined): string {
    if (summary.hasMerge && shard === summary.shards - 1) return 'merge';
    return (report && inputLabel(report.input)) || `shard ${count(shard)}`;
  }
</script>

<div class="list stack">
  <table class="data-table" aria-label="Shards by input">
    <thead>
      <tr>
        <th scope="col" class="n">No.</th>
        <th scope="col" class="input">Input</th>
        <th scope="col">State</th>
        <th scope="col" class="desktop-only">Device</th>
        <th scope="col" class="n desktop-only">Run time</th>
      </tr>
    </thead>
    <tbody>
      {#each page.shards as shard (shard)}
        {const report = $derived(reports?.get(shard))}
        {const kind = $derived(kindOfState(stateOfByte(view.states[shard]) ?? 'pending', isStopped(summary.state)))}
        <tr aria-current={shard === selected ? 'true' : undefined}>
          <td class="n"><span>{count(shard)}</span></td>
          <td><button type="button" onclick={() => onchoose(shard)}>{nameOf(shard, report)}</button></td>
          <td>
            {#if report?.suspended}<Cell kind="retrying" />suspended{:else}<Cell {kind} />{labels[kind]}{/if}
            {#if kind === 'failed' && report && report.exitCode !== null}<span>exit {report.exitCode}</span>{/if}
            {#if kind === 'running' && report && report.progress !== null}<span>{percent(report.progress, 1)}</span>{/if}
          </td>
          <td class="desktop-only device" title={report?.deviceName}><span>{report?.reusedFrom ? 'reused' : report?.inheritedFrom === undefined ? orDash(report?.deviceName) : 'inherited'}</span></td>
          <td class="n desktop-only"><span>{duration(report && runTimeOf(report, now.current))}</span></td>
        </tr>
      {/each}
    </tbody>
  </table>
  {#if page.total > page.shards.length || summary.counts.failed > 0 || onlyFailed}
    <div class="toolbar">
      {#if summary.counts.failed > 0 || onlyFailed}<CheckField label="Only failed shards" bind:checked={onlyFailed} />{/if}
      {#if page.total > page.shards.length}
        <div class="end">
          <span class="quiet">{count(page.start + 1)}–{count(page.start + page.shards.length)} of {count(page.total)}</span>
          <Button busy={page.previous === null} aria-busy="false" onclick={() => onchoose(page.previous ?? 0)}>Previous</Button>
          <Button busy={page.next === null} aria-busy="false" onclick={() => onchoose(page.next ?? 0)}>Next</Button>
        </div>
      {/if}
    </div>
  {/if}
</div>

<style>
  .list {
    gap: var(--sp-2);
  }
  table {
    table-layout: auto;
  }
  /* The input gets all the width that the other columns do not need. */
  .input {
    width: 100%;
  }
  .device {
    max-width: 14ch;
  }
  th,
  td {
    padding: 0 var(--sp-2);
  }
  td {
    height: var(--row);
  }
  td button {
    display: block;
    max-width: 100%;
    padding: 4px 0;
    font-weight: 520;
    text-align: left;
    white-space: normal;
    overflow-wrap: anywhere;
  }
  td button::after {
    content: '';
    position: absolute;
    inset: 0;
  }
  @media (max-width: 640px) {
    th,
    td {
      padding: 0 var(--sp-1);
    }
  }
</style>
