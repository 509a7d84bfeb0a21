<script lang="ts">
  import { useSession } from '../../../app/context.ts';
  import { jobHref } from '../../../app/links.ts';
  import { param } from '../../../app/query-params.ts';
  import { useQuery } from '../../../app/query.svelte.ts';
  import { isStopped } from '../../../charts/cell-kinds.ts';
  import { acceptedOf } from '../../../charts/job-segments.ts';
  import { isTransient } from '../../../live/problem.ts';
  import Problem from '../../../parts/Problem.svelte';
  import ReadState from '../../../parts/ReadState.svelte';
  import Skeleton from '../../../parts/Skeleton.svelte';
  import { loaded } from '../../job/loaded.svelte.ts';
  import JobForm from './JobForm.svelte';

  /** The form for a job: empty, or with `again=ID` filled in from that job. With `schedule` it creates one, or with `replace=NAME` changes its job number `step`. */
  const { http } = useSession();
  const query = useQuery({ again: param.text(), schedule: param.flag(), replace: param.text(), tenant: param.text(), step: param.text() });
  const again = $derived(query.current.again);

  const earlier = loaded(
    () => again || null,
    async () => {
      const id = again;
      const [spec, description, { state, counts }] = await Promise.all([http.jobSpec(id), http.describeJob(id), http.job(id)]);
      return { id, spec, description, keptResults: isStopped(state) ? acceptedOf(counts) : 0, bundles: description.files === null ? [] : (await http.jobFiles(id)).bundles };
    },
  );
  const replaced = loaded(
    () => (query.current.replace === '' ? null : [query.current.replace, query.current.tenant, query.current.step].join()),
    async () => {
      const schedule = await http.schedule(query.current.replace, query.current.tenant || undefined);
      const step = await http.scheduledJob(schedule.name, schedule.tenant, Number(query.current.step));
      const description = { shards: { count: null }, ...(schedule.notify.length > 0 && { notify: schedule.notify }) };
      return { schedule, job: step.spec.run === undefined ? null : { ...step, description } };
    },
  );
  /** A new value opens an empty form. */
  let clearings = $state(0);
  const onclear = (): void => void (clearings += 1);
  const job = $derived(earlier.value?.id === again ? earlier.value : null);
</script>

<div class="page">
  <div>
    <p class="trail"><a href="/jobs">Jobs</a> / {#if job}<a href={jobHref(job.id)}>{job.spec.name}</a> / Run again{:else if query.current.schedule}<a href="/schedules">Schedules</a>{:else}New job{/if}</p>
    <h1 tabindex="-1">{job ? `Run ${job.spec.name} again` : query.current.replace ? `Replace the schedule ${query.current.replace}` : query.current.schedule ? 'New schedule' : 'New job'}</h1>
  </div>
  {#if query.current.replace !== ''}
    {#if replaced.value?.schedule.name === query.current.replace}
      {#key `${replaced.value.job?.id} ${clearings}`}<JobForm earlier={replaced.value.job} replaced={replaced.value.schedule} {onclear} />{/key}
    {:else}
      <ReadState polled={replaced} what="schedule" verb="is" />
    {/if}
  {:else if again === ''}
    {#key clearings}<JobForm earlier={null} {onclear} />{/key}
  {:else if job?.description.kind === 'command'}
    {#key job.id + clearings}<JobForm earlier={job} {onclear} />{/key}
  {:else if job}
    <p>This job runs a module. <a href="/jobs/new?from=file">Submit its job file</a> again.</p>
  {:else if earlier.problem}
    <Problem problem={earlier.problem} title="The earlier job could not be read." again={isTransient(earlier.problem)} />
  {:else}
    <Skeleton label="The earlier job is loading" />
  {/if}
</div>
