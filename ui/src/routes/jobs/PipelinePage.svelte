<script lang="ts">
  import { jobStatus, jobStatusNote } from '#contract/api/job-status.ts';
  import { heldBySteps } from '#contract/api/step-status.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { jobHref, scheduleHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { acceptedOf } from '../../charts/job-segments.ts';
  import { isTransient } from '../../live/problem.ts';
  import FigureBand from '../../parts/FigureBand.svelte';
  import { clock, count, DASH, duration } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import StepGraph from '../job/StepGraph.svelte';
  import BulkJobs from './BulkJobs.svelte';
  import { jobRows } from './job-rows.ts';

  /** The whole pipeline that `job` is a step of. */
  const { job }: { job: string } = $props();
  const { http } = useSession();
  const may = useMay();
  const now = useNow();
  const polled = usePolled(http.pipeline, () => [job], 2_000);
  const jobs = $derived(polled.value ?? []);
  const [whole] = $derived(jobRows(jobs));
  const MAX_NAMED_STEPS = 4;
  const title = $derived(whole && whole.steps.length > MAX_NAMED_STEPS ? `${whole.steps[0]?.name} → … → ${whole.steps.at(-1)?.name}` : whole?.name);
</script>

<div class="page">
  <header class="toolbar">
    <div>
      <p class="trail"><a href="/jobs">Jobs</a> / {#if whole?.schedule}A run of <a href={scheduleHref(whole.schedule.name, whole.tenant)}>{whole.schedule.name}</a>{:else}Pipeline{/if}</p>
      <h1 tabindex="-1">{title ?? 'Pipeline'}</h1>
    </div>
    {#if whole}<div class="end"><BulkJobs jobs={whole.steps.filter((step) => may('POST /api/jobs/:id/cancel', step.submittedBy))} ondone={() => polled.refresh()} /></div>{/if}
  </header>
  {#if polled.problem}<Problem problem={polled.problem} title="The pipeline could not be read." again={isTransient(polled.problem)} />{/if}
  {#if whole}
    <FigureBand
      figures={[
        { label: 'State', value: jobStatus(whole), note: `submitted by ${whole.submittedBy}` },
        { label: 'Steps done', value: count(whole.steps.filter(({ state }) => state === 'done').length), note: `of ${count(whole.steps.length)}` },
        { label: 'Shards done', value: count(acceptedOf(whole.counts)), note: `of ${count(whole.shards)}${whole.steps.some((step) => step.shardsUnknown) ? ' so far' : ''}` },
        { label: 'Duration', value: duration((whole.finishedAt ?? now.current) - whole.submittedAt), note: `from ${clock(whole.submittedAt, now.current)}` },
      ]}
    />
    <StepGraph summary={whole} steps={jobs} />
    <DataTable rows={whole.steps} key={(step) => step.id}>
      {#snippet columns(step)}
        {const note = $derived(step.finishedAt === null ? jobStatusNote(step) : step.failure?.message)}
        <Column name="Step" kind="header" width="18%" class="row-link"><a href={jobHref(step.id)}>{step.name}</a></Column>
        <Column name="Command" class="wrap"><code>{step.commandLine ?? DASH}</code></Column>
        <Column name="State" class="wrap"><span><Sentence text={heldBySteps(step, jobs) ?? `${jobStatus(step)}${note ? `: ${note}` : ''}`} isFragment /></span></Column>
        <Column name="Ended" kind="number" width="140px">{clock(step.finishedAt, now.current)}</Column>
      {/snippet}
    </DataTable>
  {:else if !polled.problem}
    <Skeleton label="The pipeline is loading" />
  {/if}
</div>
