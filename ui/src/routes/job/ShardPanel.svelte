<script lang="ts">
  import type { Snippet } from 'svelte';

  import type { JobSummary } from '#contract/api/live.ts';
  import { inputLabel, type ShardReport } from '#contract/api/shard-reports.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { deviceHref, jobHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { isStopped, kindOfState, labelsOf } from '../../charts/cell-kinds.ts';
  import ResourceCharts from '../../charts/ResourceCharts.svelte';
  import { isTransient } from '../../live/problem.ts';
  import type { ShardView } from '../../live/shard-inspector.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { bytes, count, duration } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import ProofNotice from './ProofNotice.svelte';
  import { runTimeOf } from './shard-reports.svelte.ts';
  import ShardShell from './shell/ShardShell.svelte';
  import { glyphOfShard } from './vote-verdict.ts';
  import WhyWaiting from './WhyWaiting.svelte';

  /** The selected shard: its input, its state and where it ran, above its tabs. */
  interface Props {
    shard: number;
    view: ShardView;
    summary: JobSummary;
    report: ShardReport | undefined;
    /** The open tab shows the whole verdict on the receipt. Otherwise only a bad one appears, here. */
    showsProof: boolean;
    isCommand: boolean;
    children: Snippet;
  }
  const { shard, view, summary, report, showsProof, isCommand, children }: Props = $props();
  const OPEN = new Set<string>(['blocked', 'pending', 'leased', 'voting']);

  const detail = $derived(view.detail);
  const stopped = $derived(isStopped(summary.state));
  const isMerge = $derived(summary.hasMerge && shard === summary.shards - 1);
  const { http } = useSession();
  const may = useMay();
  const now = useNow();
  let restart: Confirm;
  const runTime = $derived(report ? runTimeOf(report, now.current) : null);
  const isRunning = $derived(report?.leasedAt !== undefined && summary.finishedAt === null);
  const resources = usePolled(async (index: number) => ({ index, attempts: await http.shardResources(summary.id, index) }), () => (isRunning ? [shard] : null), 2_000);
</script>

{#snippet controls()}
  {#if detail}
    {const kind = $derived(kindOfState(detail.state, stopped))}
    {const glyph = $derived(stopped && OPEN.has(detail.state) ? kind : glyphOfShard(detail, kind))}
    <p class="facts flow caption">
      <span class="state">{#if report?.suspended}<Cell kind="retrying" />suspended{:else}<Cell kind={glyph} />{labelsOf(summary.state)[glyph]}{/if}</span>
      {#if report?.device}<span>on <a href={deviceHref(report.device)}>{report.deviceName}</a></span>{/if}
      {#if runTime !== null}<span>{duration(runTime)}</span>{/if}
      {#if report?.peakMemoryBytes}<span>{bytes(report.peakMemoryBytes)} at peak</span>{/if}
      {#if isRunning && may('POST /api/jobs/:id/shards/:index/restart', summary.submittedBy)}<span class="row-actions"><Button onclick={() => restart.open()}>Restart</Button></span>{/if}
    </p>
  {/if}
{/snippet}

<Section title="Shard {count(shard)}{isMerge ? ' (merge)' : ''}" hint={report ? inputLabel(report.input) : ''} {controls}>
  <div class="panel stack">
    {#if view.phase === 'failed' && view.problem}
      <Problem problem={view.problem} title="This shard could not be read." again={isTransient(view.problem)} />
    {/if}
    {#if report?.reusedFrom}
      <p class="quiet">This result was reused from <a href={jobHref(report.reusedFrom.job, report.reusedFrom.shard)}>an earlier job</a>.</p>
    {:else if report?.inheritedFrom}
      <p class="quiet">This result was inherited from <a href={jobHref(report.inheritedFrom, shard)}>an earlier run</a>{report.beforeChange ? ', which had other files or limits' : ''}.</p>
    {/if}
    {#if detail && detail.state !== 'leased' && OPEN.has(detail.state) && summary.finishedAt === null && summary.shards > 1}
      {#key detail.index}<WhyWaiting job={detail.job} shard={detail.index} />{/key}
    {/if}
    {#if detail && !showsProof}<ProofNotice proof={view.proof} {detail} onlyFaults />{/if}
    {#if report?.entered}<p class="quiet">This shard was entered: a user ran a shell or a command in its sandbox, or connected to a port.</p>{/if}
    <ShardShell {summary} {shard} isRunning={isCommand && detail?.attempts.some(({ state }) => state === 'leased' || state === 'suspect') === true} />
    {#each isRunning && resources.value?.index === shard ? resources.value.attempts : [] as use}<ResourceCharts {use} cpu="CPU on {use.deviceName}" />{/each}
    {@render children()}
  </div>
</Section>
<Confirm bind:this={restart} title="Restart shard {count(shard)}?" confirm="Restart the shard" onconfirm={() => http.restartShard(summary.id, shard)}>
  <p>It is stopped, and runs again from its beginning or its last checkpoint. This uses none of its retries.</p>
</Confirm>

<style>
  .panel {
    gap: var(--sp-2);
  }
  .facts {
    align-items: baseline;
    gap: 2px var(--sp-3);
  }
  .state {
    color: var(--ink);
    font-weight: 520;
  }
  .state :global(svg) {
    margin-right: 6px;
  }
</style>
