<script lang="ts">
  import { onDestroy, untrack } from 'svelte';

  import type { JobDescription } from '#contract/api/job-description.ts';
  import { shellWord } from '#contract/jobs/command-text.ts';
  import type { JobSpec } from '#contract/jobs/job-spec.ts';

  import { useRouter, useSession } from '../../../app/context.ts';
  import { jobHref } from '../../../app/links.ts';
  import { param } from '../../../app/query-params.ts';
  import { useQuery } from '../../../app/query.svelte.ts';
  import { GridProblem } from '../../../live/problem.ts';
  import CheckField from '../../../parts/CheckField.svelte';
  import Command from '../../../parts/Command.svelte';
  import Form from '../../../parts/Form.svelte';
  import { bytes, count, counted } from '../../../parts/format.ts';
  import Notice from '../../../parts/Notice.svelte';
  import Section from '../../../parts/Section.svelte';
  import SelectField from '../../../parts/SelectField.svelte';
  import Sentence from '../../../parts/Sentence.svelte';
  import Tabs from '../../../parts/Tabs.svelte';
  import type { DroppedFile } from '../../../platform/mounted-files.ts';
  import { isCancellation } from '../../../worker/upload-task.ts';
  import type { ScheduleRequest } from '../../../worker/submit.worker.ts';
  import ScheduleFields from '../../schedules/ScheduleFields.svelte';
  import CommandFields from './CommandFields.svelte';
  import { formOf, requestAgain } from './earlier-job.ts';
  import FileDrop from './FileDrop.svelte';
  import { cliArguments, emptyForm, requestOf, suggestedPattern } from './job-form.ts';
  import { Submission } from './submission.ts';

  /** Submits a command or a job file, with files from this machine. With `earlier` it starts as that job. */
  const props: { earlier: { readonly id: string; readonly spec: JobSpec; readonly description: JobDescription } | null } = $props();
  const earlier = untrack(() => props.earlier);
  const { key } = useSession();
  const router = useRouter();
  const query = useQuery({ from: param.oneOf(['command', 'file'], 'command'), schedule: param.flag() });
  const TABS = [{ value: 'command', text: 'Command' }, { value: 'file', text: 'Job file' }] as const;
  const MAX_NOTES = 8;

  let form = $state(earlier === null ? emptyForm() : { ...formOf(earlier.spec), notify: earlier.description.notify ? `job:${earlier.id}` : '' });
  const earlierShards = earlier === null || formOf(earlier.spec).source !== 'earlier' ? null : `The same ${earlier.description.shards.count === null ? 'shards' : counted(earlier.description.shards.count, 'shard')} as before`;
  const earlierFiles = earlier?.description.files?.count ? earlier.description.files : null;
  let keepsFiles = $state(true);
  let files = $state.raw<readonly DroppedFile[]>([]);
  let jobFile = $state('');
  let schedule = $state<ScheduleRequest>({ name: '', cron: '0 2 * * *', timeZone: new Intl.DateTimeFormat().resolvedOptions().timeZone, missed: 'once', overlap: 'skip', replace: false });
  let scheduleKey = $state('');
  let step = $state<string | null>(null);
  /** The latest submission, and what its packing reported. It is valid until the form or the files change. */
  let packed = $state.raw<{ text: string; files: readonly DroppedFile[]; notes: readonly string[] } | null>(null);
  let submission: Submission | null = null;
  onDestroy(() => submission?.close());

  const paths = $derived(files.map(({ path }) => path));
  const jobFiles = $derived(paths.filter((path) => /\.(ya?ml|json)$/i.test(path)).sort((a, b) => rankOf(a) - rankOf(b)).slice(0, 200));
  const request = $derived(query.current.from === 'file' ? { jobFile } : requestOf(form, files.length > 0));
  const line = $derived(`corpgrid ${'jobFile' in request ? `submit ${shellWord((jobFile || 'job.yaml').replace(/^-/, './-'))}` : cliArguments(request)}`);
  const formText = $derived(JSON.stringify([request, form.source, keepsFiles]));
  /** A CLI line cannot name what is kept from the earlier job. */
  const hasLine = $derived('jobFile' in request || earlier === null || (form.source !== 'earlier' && !(keepsFiles && earlierFiles)));
  const notes = $derived(packed?.text === formText && packed.files === files ? packed.notes : null);

  /** A file named job.yaml comes first, then other YAML files. */
  function rankOf(path: string): number {
    return /(^|\/)job\.\w+$/.test(path) ? 0 : /\.json$/i.test(path) ? 2 : 1;
  }

  function setFiles(next: readonly DroppedFile[]): void {
    const isSuggested = form.each === suggestedPattern(paths);
    files = next;
    if (isSuggested) form.each = suggestedPattern(paths);
    if (!jobFiles.includes(jobFile)) jobFile = jobFiles[0] ?? '';
  }

  function checkChosen(): void {
    const chosen = 'jobFile' in request ? jobFile : (request.flags.csv ?? request.flags.jsonl);
    if (chosen === '') throw new GridProblem({ code: 'BAD_REQUEST', message: 'No suitable file has been added.', fix: 'Drop it on this page, or use “Add files”.' });
  }

  /** Warnings stop the first try, so that the user can read them. */
  async function submit(): Promise<void> {
    checkChosen();
    step = 'reading the files';
    try {
      if (notes === null || submission === null) {
        submission?.close();
        submission = new Submission((text) => (step &&= text || step));
        const source = { text: formText, files };
        const wanted = earlier === null || 'jobFile' in request ? request : requestAgain(earlier.spec, form, { areAdded: files.length > 0, areKept: keepsFiles });
        packed = null;
        const { warnings, leftOut } = await submission.pack(wanted, files, query.current.schedule);
        packed = { ...source, notes: [...warnings, ...leftOut.map(({ path, reason }) => `${path} ${reason}, so it is left out`)] };
        if (packed.notes.length > 0) return;
      }
      if (query.current.schedule) return await submission.submit(scheduleKey.trim() || key, $state.snapshot(schedule)).then(() => router.go('/schedules'));
      const ids = await submission.submit(key);
      router.go(ids.length === 1 ? jobHref(ids[0] ?? '') : '/jobs');
    } catch (error) {
      if (!isCancellation(error)) throw error;
    } finally {
      step = null;
    }
  }

  function cancel(): void {
    submission?.close();
    submission = null;
    packed = null;
  }
</script>

<div class="columns">
  <Tabs label="Kind of job" tabs={TABS} selected={query.current.from} onselect={(from) => query.set({ from })}>
    <Form submit={notes?.length ? 'Submit anyway' : query.current.schedule ? 'Save the schedule' : 'Submit job'} onsubmit={submit} {...step === null ? {} : { oncancel: cancel }}>
      {#if query.current.schedule}<ScheduleFields bind:form={schedule} bind:key={scheduleKey} />{/if}
      <FileDrop {files} onchange={setFiles} hint={'jobFile' in request ? 'A job file and the files that it names.' : 'Programs and inputs. Every shard starts with them.'} />
      {#if 'jobFile' in request}
        <SelectField label="Job file" options={jobFiles.length === 0 ? [{ value: '', text: 'Add a YAML or JSON file above' }] : jobFiles.map((path) => ({ value: path, text: path }))} bind:value={jobFile} />
      {:else}
        {#if earlierFiles}
          <CheckField label="Keep the earlier job’s {earlierFiles.count === 1 ? earlierFiles.first[0] : counted(earlierFiles.count, 'file')} ({bytes(earlierFiles.bytes)})" hint="An added file replaces the one with the same path." bind:checked={keepsFiles} />
        {/if}
        <CommandFields bind:form {paths} {earlierShards} />
      {/if}
      {#if notes?.length}
        <Notice tone="warn" role="alert">
          <p><b>Check this before you submit.</b></p>
          {#each notes.slice(0, MAX_NOTES) as note}<p><Sentence text={note} isFragment /></p>{/each}
          {#if notes.length > MAX_NOTES}<p>and {count(notes.length - MAX_NOTES)} more</p>{/if}
        </Notice>
      {/if}
      {#if step !== null}<p class="quiet" role="status">{step}</p>{/if}
    </Form>
  </Tabs>
  {#if hasLine && !query.current.schedule}
    <Section title="The same in a terminal">
      <Command text={line} />
      <p class="quiet how">Run it in a POSIX shell{files.length > 0 ? ', in a folder that has the added files' : ''}, after you have <a href="/settings?tab=account">installed the CLI and logged in</a>.</p>
    </Section>
  {/if}
</div>

<style>
  .columns {
    gap: var(--sp-6);
  }
  .how {
    margin-top: var(--sp-2);
    font-size: var(--fs-1);
  }
  @media (width > 980px) {
    .columns {
      grid-template-columns: minmax(0, 860px) minmax(320px, 1fr);
    }
  }
</style>
