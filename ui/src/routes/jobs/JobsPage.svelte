<script lang="ts">
  import { isGrowing, jobStatus, jobStatusNote } from '#contract/api/job-status.ts';

  import { useMay, useNow, useRouter, useSession } from '../../app/context.ts';
  import { jobHref } from '../../app/links.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { isStopped, labelsOf } from '../../charts/cell-kinds.ts';
  import { segmentsOf, segmentsText, acceptedOf } from '../../charts/job-segments.ts';
  import { clusterMapOf } from '../../live/cluster-map.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import Badge from '../../parts/Badge.svelte';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Chips from '../../parts/Chips.svelte';
  import CsvButton from '../../parts/CsvButton.svelte';
  import Empty from '../../parts/Empty.svelte';
  import { ago, count, counted } from '../../parts/format.ts';
  import FindField from '../../parts/FindField.svelte';
  import { matchesSearch, noMatchText } from '../../parts/search.ts';
  import Problem from '../../parts/Problem.svelte';
  import SegmentBar from '../../parts/SegmentBar.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import { glyphOfJob } from '../../parts/state-glyphs.ts';
  import { JOB_COLUMNS } from './job-columns.ts';
  import { JOB_FILTERS, type JobFilter, jobsIn } from './job-filter.ts';

  /** Every job of the tenant, newest first. */
  const query = useQuery({ state: param.oneOf(JOB_FILTERS, 'all'), find: param.text() });
  const { state: filter, find } = $derived(query.current);
  const session = useSession();
  const list = reactive(session.jobs.view);
  const map = reactive(clusterMapOf(session));
  const now = useNow();
  const may = useMay();
  const router = useRouter();

  const FILTER_LABELS: Record<JobFilter, string> = { all: 'All', open: 'Open', running: 'Running', waiting: 'Waiting', done: 'Done', failed: 'Failed or cancelled' };
  const fleet = $derived(map.current.totals);
  const known = $derived(list.current.phase === 'live' || list.current.phase === 'stale');
  const found = $derived(list.current.rows.filter((job) => matchesSearch(find, [job.name, job.id, job.submittedBy, job.tenant, jobStatus(job)])));
  const shown = $derived(jobsIn(filter, found));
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

<svelte:head><title>Jobs · CorpGrid</title></svelte:head>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Jobs</h1>
    {#if list.current.rows.length > 0}
      <Chips label="Jobs by state" {chips} chosen={filter} atLeast={list.current.hasMore} href={(value) => query.href({ state: value })} />
      <FindField label="Find a job" value={find} onfind={(words) => query.set({ find: words })} />
    {/if}
    <div class="end">
      <a class="desktop-only" href="/erasures">Erasures</a>
      {#if fleet.devices > 0}
        <p class="fleet desktop-only"><a href="/devices">{count(fleet.connected)} of {counted(fleet.devices, 'device')}</a> present, {count(fleet.running)} of {counted(fleet.slots, 'slot')} in use</p>
      {/if}
      {#if shown.length > 0}<CsvButton name="jobs" columns={JOB_COLUMNS} rows={() => shown} />{/if}
      {#if may('POST /api/jobs')}<Button look="solid" onclick={() => router.go('/jobs/new')}>New job</Button>{/if}
    </div>
  </header>

  {#if list.current.problem}
    <Problem problem={list.current.problem} title="The list of jobs could not be read." again={list.current.phase !== 'failed'} />
  {/if}
  {#if list.current.phase === 'loading'}
    <Skeleton label="The list of jobs is loading" />
  {:else if !known}
    <!-- The problem is shown above. -->
  {:else if list.current.rows.length === 0}
    <Empty title="No jobs yet" {session} commands={may('POST /api/jobs') ? ['corpgrid run --no-workdir -- echo hello'] : []}>
      A job runs a command or a module once per file, row or index. The devices of the grid share these shards.
    </Empty>
  {:else if shown.length === 0}
    <p class="quiet">
      {list.current.hasMore ? `None of the newest ${count(list.current.rows.length)} jobs` : 'No job'}
      {noMatchText(find, filter === 'all' ? null : FILTER_LABELS[filter])}.
    </p>
  {:else}
    <div class="table">
      <table class="data-table">
        <thead>
          <tr>
            <th scope="col">Job</th>
            <th scope="col">State</th>
            <th scope="col">Progress</th>
            <th scope="col" class="n">Shards accepted</th>
            <th scope="col">Quorum</th>
            <th scope="col">Submitted by</th>
            <th scope="col" class="n">Submitted</th>
          </tr>
        </thead>
        <tbody>
          {#each shown as job (job.id)}
            {@const segments = segmentsOf(job.counts, job.verified, isStopped(job.state))}
            {@const status = jobStatus(job)}
            {@const note = job.finishedAt === null ? jobStatusNote(job) : null}
            <tr>
              <td class="row-link"><a href={jobHref(job.id)}>{job.name}</a></td>
              <td class="state" class:unplaceable={status === 'unplaceable'}><Cell kind={glyphOfJob(status, job.verified)} />{status}</td>
              <td class="progress">
                {#if note === null}<SegmentBar slim {segments} label={segmentsText(segments, labelsOf(job.state))} />{:else}<p class="note">{note}</p>{/if}
              </td>
              <td class="n accepted">{count(acceptedOf(job.counts))} <span>of {count(job.shards)}{isGrowing(job) ? '+' : ''}<i>&nbsp;{job.shards === 1 ? 'shard' : 'shards'}</i></span></td>
              <td class="quorum">{#if job.maxError !== undefined}error ≤ {job.maxError}{:else if job.verified}{job.quorum} votes{:else}<Badge>unverified</Badge>{/if}</td>
              <td class="who">{job.submittedBy}</td>
              <td class="n when">{ago(job.submittedAt, now.current)}</td>
            </tr>
          {/each}
        </tbody>
      </table>
    </div>
  {/if}
  {#if known && list.current.hasMore}
    <p class="older">
      <span>These are the newest {count(list.current.rows.length)} jobs.</span>
      <Button busy={isLoadingOlder} onclick={showOlder}>Show older jobs</Button>
    </p>
  {/if}
</div>

<style>
  .fleet,
  .who,
  .when {
    color: var(--ink-2);
  }
  .fleet {
    font-size: var(--fs-1);
  }
  .end {
    align-items: center;
  }
  .older {
    display: flex;
    flex-wrap: wrap;
    gap: var(--sp-2) var(--sp-4);
    align-items: center;
    color: var(--ink-2);
  }
  .note {
    overflow: clip;
    color: var(--ink-2);
    text-overflow: ellipsis;
  }
  .unplaceable {
    color: var(--amber);
  }
  .table {
    container-type: inline-size;
  }
  th:nth-child(1) {
    width: 22%;
  }
  th:nth-child(2) {
    width: 128px;
  }
  th:nth-child(4) {
    width: 156px;
  }
  th:nth-child(5) {
    width: 108px;
  }
  th:nth-child(6) {
    width: 12%;
  }
  th:nth-child(7) {
    width: 132px;
  }
  td {
    height: 38px;
  }
  .accepted i {
    display: none;
    font-style: normal;
  }
  @container (max-width: 1040px) {
    th:nth-child(6),
    .who {
      display: none;
    }
  }
  /* On a narrow page a row becomes a card of three lines. */
  @container (max-width: 640px) {
    thead {
      position: absolute;
      clip-path: inset(50%);
      width: 1px;
      height: 1px;
      overflow: hidden;
    }
    table,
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
    .quorum {
      display: none;
    }
  }
</style>
