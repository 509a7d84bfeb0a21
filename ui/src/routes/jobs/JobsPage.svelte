<script lang="ts">
  import { SvelteSet } from 'svelte/reactivity';

  import { shardActivity } from '#contract/api/interruptions.ts';
  import { isGrowing, jobStatus, jobStatusNote } from '#contract/api/job-status.ts';
  import { ownerOf, personName } from '#contract/api/person.ts';

  import { useMay, useNow, useRouter, useSession } from '../../app/context.ts';
  import { runHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { isStopped, labelsOf } from '../../charts/cell-kinds.ts';
  import { segmentsOf, segmentsText, acceptedOf } from '../../charts/job-segments.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Chips from '../../parts/Chips.svelte';
  import CsvButton from '../../parts/CsvButton.svelte';
  import Empty from '../../parts/Empty.svelte';
  import { ago, count, duration } from '../../parts/format.ts';
  import FindField from '../../parts/FindField.svelte';
  import { matchesSearch, noMatchText } from '../../parts/search.ts';
  import Problem from '../../parts/Problem.svelte';
  import SegmentBar from '../../parts/SegmentBar.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import { glyphOfJob } from '../../parts/state-glyphs.ts';
  import BulkJobs from './BulkJobs.svelte';
  import DeviceFilter from './DeviceFilter.svelte';
  import { JOB_COLUMNS } from './job-columns.ts';
  import { JOB_FILTERS, type JobFilter, jobsIn } from './job-filter.ts';
  import { JOB_SORTS, jobOrder, type JobRow, jobRows, type JobSort } from './job-rows.ts';

  /** Every job of the tenant, with one row for each pipeline. Builds have a filter of their own. */
  const query = useQuery({ state: param.oneOf(JOB_FILTERS, 'all'), find: param.text(), device: param.text(), mine: param.flag(), by: param.text(), tenant: param.text(), sort: param.oneOf(JOB_SORTS, 'submitted'), reverse: param.flag() });
  const { state: filter, find, device, mine, by, tenant, sort, reverse } = $derived(query.current);
  const session = useSession();
  const list = reactive(session.jobs.view);
  const now = useNow();
  const may = useMay();
  const router = useRouter();

  const FILTER_LABELS: Record<JobFilter, string> = { all: 'All', open: 'Active', running: 'Running', waiting: 'Waiting', done: 'Done', failed: 'Failed or cancelled', builds: 'Builds' };
  const OWNERS = [{ value: 'all', text: 'Everyone', count: null }, { value: 'mine', text: 'Mine', count: null }];
  const MAX_FILTERED = 1_000;
  const identity = reactive(session.identity);
  const person = $derived(personName(mine ? (identity.current?.name ?? '') : by));
  const people = $derived([...new Set([by, ...list.current.rows.map((job) => ownerOf(job).name)])].filter(Boolean).sort());
  const isFiltered = $derived(device !== '' || person !== '');
  const filtered = usePolled(
    async (id: string, name: string) => ({ id, name, jobs: await session.http.jobs(MAX_FILTERED, id || undefined, { by: name || undefined }) }),
    () => (isFiltered ? [device, person] : null),
    15_000,
  );
  /** Null while the jobs of the chosen device or person are loading. The live list has the newer state of a job. */
  const rows = $derived.by(() => {
    if (!isFiltered) return list.current.rows;
    if (filtered.value?.id !== device || filtered.value.name !== person) return null;
    const jobs = new Map(filtered.value.jobs.map((job) => [job.id, job]));
    for (const job of list.current.rows) if (jobs.has(job.id) || (device === '' && ownerOf(job).name === person)) jobs.set(job.id, job);
    return [...jobs.values()].filter((job) => !tenant || job.tenant === tenant);
  });
  const hasMore = $derived(!isFiltered && list.current.hasMore);
  const hasTenants = $derived(new Set(list.current.rows.map(({ tenant }) => tenant)).size > 1);
  const known = $derived(list.current.phase === 'live' || list.current.phase === 'stale');
  const found = $derived(jobRows(rows ?? []).filter((row) => matchesSearch(find, [row.name, row.submittedBy, row.schedule?.name ?? '', row.tenant, jobStatus(row), ...row.steps.flatMap((step) => [step.id, step.commandLine])])));
  const shown = $derived(jobsIn(filter, found).sort(jobOrder(sort, reverse, now.current)));
  const maySelect = $derived(may('POST /api/jobs/:id/cancel'));
  const isSelectable = ({ steps }: JobRow): boolean => steps.every((step) => may('POST /api/jobs/:id/cancel', step.submittedBy));
  const selectable = $derived(shown.filter(isSelectable));
  /** The ids of jobs. Only those that are shown count. */
  const selected = new SvelteSet<string>();
  const isSelected = ({ steps }: JobRow): boolean => steps.every(({ id }) => selected.has(id));
  function select(chosen: readonly JobRow[], on: boolean): void {
    for (const { id } of chosen.flatMap(({ steps }) => steps)) selected[on ? 'add' : 'delete'](id);
  }
  const chips = $derived(
    JOB_FILTERS.map((value) => ({
      value,
      text: FILTER_LABELS[value],
      count: known ? jobsIn(value, found).length : null,
    })),
  );
  let isLoadingOlder = $state(false);
  async function showOlder(): Promise<void> {
    isLoadingOlder = true;
    await session.jobs.more();
    isLoadingOlder = false;
  }
</script>

{#snippet heading(text: string, column: JobSort, isNumber = false)}
  {const descends = $derived(isNumber !== reverse)}
  <th scope="col" class={{ n: isNumber }} aria-sort={column === sort ? (descends ? 'descending' : 'ascending') : undefined}>
    {#if column === 'name' && maySelect}<input type="checkbox" aria-label="Select all shown jobs" bind:checked={() => selectable.length > 0 && selectable.every(isSelected), (on) => select(selectable, on)} />{/if}<a href={query.href({ sort: column, reverse: column === sort && !reverse })}>{text}{#if column === sort}<span aria-hidden="true">&nbsp;{descends ? '↓' : '↑'}</span>{/if}</a>
  </th>
{/snippet}

<svelte:head><title>Jobs · CorpGrid</title></svelte:head>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Jobs</h1>
    <div class="end">
      <BulkJobs jobs={shown.filter(isSelected).flatMap(({ steps }) => steps)} ondone={(id) => selected.delete(id)} />
      <a href="/environments">Environments</a>
      {#if shown.length > 0}<CsvButton name="jobs" columns={JOB_COLUMNS} rows={() => shown.flatMap(({ steps }) => steps)} />{/if}
      {#if may('POST /api/jobs')}<Button look="solid" onclick={() => router.go('/jobs/new')}>New job</Button>{/if}
    </div>
  </header>
  {#if list.current.rows.length > 0}
    <div class="toolbar">
      <Chips label="Jobs by state" {chips} chosen={filter} atLeast={hasMore} href={(value) => query.href({ state: value })} />
      <Chips label="Jobs by owner" chips={OWNERS} chosen={mine ? 'mine' : by === '' ? 'all' : ''} href={(value) => query.href({ mine: value === 'mine', by: '', tenant: '' })} />
      {#if people.length > 1 || by !== ''}
        <select class="filter-select" aria-label="Person" value={by} onchange={(event) => query.set({ by: event.currentTarget.value, mine: false, tenant: '' })}>
          <option value="">Person…</option>
          {#each people as name (name)}<option value={name}>{name}</option>{/each}
        </select>
      {/if}
      <FindField label="Find a job" value={find} onfind={(words) => query.set({ find: words })} />
      <DeviceFilter {device} onchange={(id) => query.set({ device: id })} />
    </div>
  {/if}

  {#if list.current.problem}
    <Problem problem={list.current.problem} title="The list of jobs could not be read." again={list.current.phase !== 'failed'} />
  {/if}
  {#if isFiltered && filtered.problem}
    <Problem problem={filtered.problem} title="The jobs of {person || 'this device'} could not be read." />
  {:else if list.current.phase === 'loading' || rows === null}
    <Skeleton label="The list of jobs is loading" />
  {:else if !known}
    <!-- The problem is shown above. -->
  {:else if list.current.rows.length === 0}
    <Empty title="No jobs yet" {session} commands={may('POST /api/jobs') ? ['corpgrid run --no-workdir -- echo hello'] : []}>
      A job runs a command or a module once per file, row or index. The devices of the grid share these shards.
    </Empty>
  {:else if rows.length === 0}
    <p class="quiet">{person === '' ? 'No job has run on this device.' : `No job of ${person} was found.`}</p>
  {:else if shown.length === 0}
    <p class="quiet">
      {hasMore ? `None of the newest ${count(list.current.rows.length)} jobs` : 'No job'}
      {noMatchText(find, filter === 'all' ? null : FILTER_LABELS[filter])}.
    </p>
  {:else}
    <div class="table">
      <table class="data-table">
        <thead>
          <tr>
            {@render heading('Job', 'name')}
            {@render heading('State', 'state')}
            <th scope="col">Progress</th>
            <th scope="col" class="n">Shards done</th>
            <th scope="col" class="n">Running</th>
            {@render heading('Duration', 'duration', true)}
            {@render heading('Submitted by', 'by')}
            {@render heading('Submitted', 'submitted', true)}
          </tr>
        </thead>
        <tbody>
          {#each shown as job (job.steps[0]?.id)}
            {const segments = $derived(segmentsOf(job.counts, isStopped(job.state)))}
            {const status = $derived(jobStatus(job))}
            {const note = $derived(job.finishedAt === null ? jobStatusNote(job) : null)}
            <tr>
              <td class="row-link">
                {#if maySelect}<input type="checkbox" aria-label="Select {job.name}" disabled={!isSelectable(job)} bind:checked={() => isSelected(job), (on) => select([job], on)} />{/if}<a href={runHref(job.steps.map(({ id }) => id))} title={job.steps.length > 1 ? job.name : job.commandLine}>{job.name}</a>
                <span class="id">{job.steps.length > 1 ? `${job.steps.length} steps` : job.id.slice(0, 8)}{job.inherited ? ' · retry' : ''}{job.priority ? ` · priority ${job.priority}` : ''}</span>
              </td>
              <td class={['state', { unplaceable: status === 'unplaceable' }]}><Cell kind={glyphOfJob(status)} />{status}</td>
              <td class="progress">
                {#if note === null}<SegmentBar slim {segments} label={segmentsText(segments, labelsOf(job.state))} />{:else}<p class="note"><Sentence text={note.replaceAll(/\b([\da-f]{8})(-[\da-f]{4}){3}-[\da-f]{12}\b/g, '$1')} isFragment /></p>{/if}
              </td>
              <td class="n accepted">{count(acceptedOf(job.counts))} <span>of {count(job.shards)}{isGrowing(job) ? '+' : ''}<i>&nbsp;{job.shards === 1 ? 'shard' : 'shards'}</i></span></td>
              <td class="n slots">{job.finishedAt === null ? count(job.steps.reduce((sum, step) => sum + (step.finishedAt === null ? shardActivity(step).running : 0), 0)) : '–'}</td>
              <td class="n secondary">{duration((job.finishedAt ?? now.current) - job.submittedAt)}</td>
              <td class="who secondary">{job.schedule ? `${job.submittedBy}, schedule ${job.schedule.name}` : job.submittedBy}{#if hasTenants}{' '}<span class="id">{job.tenant}</span>{/if}</td>
              <td class="n when secondary">{ago(job.submittedAt, now.current)}</td>
            </tr>
          {/each}
        </tbody>
      </table>
    </div>
  {/if}
  {#if known && hasMore}
    <p class="older flow">
      <span>These are the newest {count(list.current.rows.length)} jobs.</span>
      <Button busy={isLoadingOlder} onclick={showOlder}>Show older jobs</Button>
    </p>
  {/if}
</div>

<style>
  td .id {
    margin-left: var(--sp-1);
    color: var(--ink-3);
    font-size: var(--fs-1);
  }
  .older {
    gap: var(--sp-2) var(--sp-4);
    align-items: center;
    color: var(--ink-2);
  }
  .note {
    padding-block: var(--sp-1);
    color: var(--ink-2);
    white-space: normal;
  }
  /* It lies above the link that covers the row. */
  input {
    position: relative;
    z-index: 1;
    margin-right: 10px;
    vertical-align: -2px;
  }
  .unplaceable {
    color: var(--amber);
  }
  .table {
    container-type: inline-size;
  }
  th:nth-child(1) {
    width: 24%;
  }
  th:nth-child(2) {
    width: 128px;
  }
  th:nth-child(4) {
    width: 136px;
  }
  th:nth-child(5) {
    width: 80px;
  }
  th:nth-child(6) {
    width: 108px;
  }
  th:nth-child(7) {
    width: 15%;
  }
  th:nth-child(8) {
    width: 116px;
  }
  td {
    height: 38px;
  }
  .accepted i {
    display: none;
    font-style: normal;
  }
  @container (max-width: 960px) {
    th:nth-child(7),
    .who {
      display: none;
    }
  }
  /* On a narrow page a row becomes a card of three lines. */
  @container (max-width: 640px) {
    thead th {
      width: auto;
      padding: 0;
      border: 0;
    }
    thead tr {
      display: flex;
      justify-content: space-between;
    }
    th:not(:has(a)) {
      display: none;
    }
    table,
    thead,
    tbody {
      display: block;
    }
    tr {
      display: grid;
      grid-template-columns: minmax(0, 1fr) auto;
      gap: 6px var(--sp-3);
      padding: var(--sp-3) 0;
      border-bottom: 1px solid var(--line);
    }
    td {
      display: block;
      height: auto;
      padding: 0;
      border: 0;
    }
    .state {
      text-align: right;
    }
    .progress {
      grid-column: 1 / -1;
      white-space: normal;
    }
    .accepted {
      text-align: left;
    }
    .accepted i {
      display: inline;
    }
    .slots,
    .when {
      display: none;
    }
  }
</style>
