<script lang="ts">
  import { dueText, type ScheduleSummary } from '#contract/schedules/schedules.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { runHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { DASH } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import type { ScheduleRequest } from '../../worker/submit.worker.ts';
  import { changeOf, settingsOf } from './schedule-settings.ts';
  import ScheduleFields from './ScheduleFields.svelte';

  const { schedule: name }: { schedule: string } = $props();
  const { http } = useSession();
  const may = useMay();
  const action = new Action();
  const query = useQuery({ tenant: param.text() });
  const tenant = $derived(query.current.tenant || undefined);
  const polled = usePolled(http.schedule, () => [name, tenant], 5_000);
  const control = (verb: 'run' | 'pause' | 'resume'): Promise<boolean> => action.run(() => http.controlSchedule(name, verb, tenant).finally(() => polled.refresh()));

  let editor: Confirm;
  let form = $state<ScheduleRequest>();
  let before: ScheduleSummary;
  function edit(schedule: ScheduleSummary): void {
    form = settingsOf(schedule);
    before = schedule;
    editor.open();
  }
  const save = (after: ScheduleRequest) => http.changeSchedule(name, changeOf(before, after), tenant).then(() => polled.refresh());
  const replaceHref = (query: Record<string, string>): string => `/jobs/new?schedule&${new URLSearchParams({ replace: name, tenant: polled.value?.tenant ?? '', ...query })}`;
</script>

<div class="page">
  <header class="toolbar">
    <h1 tabindex="-1">Schedule {name}</h1>
    {#if polled.value && polled.value.state !== 'stopped' && may('POST /api/schedules/:name/run', polled.value.key.name)}
      {const isPaused = $derived(polled.value.state === 'paused')}
      <div class="end">
        <Button onclick={() => polled.value && edit(polled.value)}>Edit</Button>
        <Button busy={action.busy} onclick={() => control(isPaused ? 'resume' : 'pause')}>{isPaused ? 'Resume' : 'Pause'}</Button>
        <Button look="solid" busy={action.busy} onclick={() => control('run')}>Run now</Button>
      </div>
    {/if}
  </header>
  {#if polled.problem}<Problem problem={polled.problem} title="The schedule could not be read." again />{/if}
  {#if action.problem}<Problem problem={action.problem} title="The request failed." />{/if}
  {#if polled.value}
    {const { cron, timeZone, state, nextAt, missed, overlap, keep, reason, warnings, steps, runs, key } = $derived(polled.value)}
    <p><code>{cron}</code> in {timeZone}. {state === 'active' ? `Next run: ${dueText(nextAt, timeZone)}` : `It is ${state}`}. Missed times: {missed}. Overlap: {overlap}. Runs kept: {keep ?? 'all'}. Owner: {key.name}.</p>
    {#each [reason ?? [], warnings].flat() as text, n (n)}<Notice tone="warn"><p><Sentence {text} /></p></Notice>{/each}
    <Section title="Steps">
      {#if steps.length === 0}
        <p class="quiet">Its commands and files are private to {key.name}.</p>
      {:else}
        <DataTable rows={steps}>
          {#snippet columns(step)}
            <Column name="Name" kind="header" class="wrap">{step.name}</Column>
            <Column name="Command" class="wrap"><code>{step.commandLine}</code></Column>
            <Column name="Reads" class="wrap">{step.reads.join(', ') || DASH}</Column>
            <Column name="Writes" class="wrap">{step.out ?? DASH}</Column>
          {/snippet}
        </DataTable>
      {/if}
    </Section>
    <Section title="Latest runs">
      <table class="data-table stacked">
        <thead><tr><th scope="col">Due</th><th scope="col">Status</th><th scope="col" style:width="50%">Warnings</th></tr></thead>
        <tbody>
          {#each runs as run (run.dueAt)}
            <tr>
              <th scope="row"><a href={runHref(run.jobs)}>{dueText(run.dueAt, timeZone)}</a></th>
              <td data-label="Status">{run.status}</td>
              <td data-label="Warnings" class="wrap"><span><Sentence text={run.warnings.join('; ') || DASH} isFragment /></span></td>
            </tr>
          {:else}
            <tr><td colspan="3">It has no runs.</td></tr>
          {/each}
        </tbody>
      </table>
    </Section>
  {/if}
</div>

<Confirm bind:this={editor} title="Edit {name}" confirm="Save the schedule" look="solid" onconfirm={() => form && save(form)}>
  {#if form}<ScheduleFields bind:form isEdit />{/if}
  {#if polled.value && polled.value.steps.length > 1}
    <p class="quiet">Change a step’s command or files: {#each polled.value.steps as step, n (n)}{n > 0 ? ', ' : ''}<a href={replaceHref({ step: String(n) })}>{step.name}</a>{/each}.</p>
    <p class="quiet">To add or remove steps, <a href={replaceHref({ from: 'file' })}>replace the schedule</a> from a job file.</p>
  {:else}
    <p class="quiet">To change its command or files, <a href={replaceHref({})}>replace the schedule</a>.</p>
  {/if}
</Confirm>
