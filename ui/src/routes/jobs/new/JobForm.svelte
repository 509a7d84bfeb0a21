<script lang="ts">
  import { onDestroy, untrack } from 'svelte';

  import type { JobDescription } from '#contract/api/job-description.ts';
  import type { ProblemJson } from '#contract/api/live.ts';
  import { personName } from '#contract/api/person.ts';
  import type { JobFiles } from '#contract/api/retry.ts';
  import { shellWord } from '#contract/jobs/command-text.ts';
  import type { JobSpec } from '#contract/jobs/job-spec.ts';
  import type { ScheduleDetail } from '#contract/schedules/schedules.ts';
  import { listed } from '#sdk/client/pack/amounts.ts';
  import { REASONS } from '#sdk/client/pack/left-out.ts';

  import { useRouter, useSession } from '../../../app/context.ts';
  import { keepDraft } from '../../../app/keep-draft.svelte.ts';
  import { jobHref } from '../../../app/links.ts';
  import { param } from '../../../app/query-params.ts';
  import { useQuery } from '../../../app/query.svelte.ts';
  import { GridProblem } from '../../../live/problem.ts';
  import { randomId } from '../../../live/random-id.ts';
  import { REPEATED_WITHIN_MS } from '../../../live/request-ids.ts';
  import Button from '../../../parts/Button.svelte';
  import CheckField from '../../../parts/CheckField.svelte';
  import Command from '../../../parts/Command.svelte';
  import Form from '../../../parts/Form.svelte';
  import { count, counted } from '../../../parts/format.ts';
  import Notice from '../../../parts/Notice.svelte';
  import Section from '../../../parts/Section.svelte';
  import SelectField from '../../../parts/SelectField.svelte';
  import Sentence from '../../../parts/Sentence.svelte';
  import Tabs from '../../../parts/Tabs.svelte';
  import type { DroppedFile } from '../../../platform/mounted-files.ts';
  import { isCancellation } from '../../../worker/upload-task.ts';
  import type { Selection } from '../../../worker/again/derive-shards.ts';
  import type { Comparison } from '../../../worker/again/pack-again.ts';
  import type { PackSummary, ScheduleOrder, ScheduleRequest } from '../../../worker/submit.worker.ts';
  import { changeOf, settingsOf } from '../../schedules/schedule-settings.ts';
  import ScheduleFields from '../../schedules/ScheduleFields.svelte';
  import CommandFields from './CommandFields.svelte';
  import ComparedFiles from './ComparedFiles.svelte';
  import { sampleOf } from './dropped-files.ts';
  import { fileSourceOf, fixedShardsNote, formOf, requestAgain } from './earlier-job.ts';
  import FileDrop from './FileDrop.svelte';
  import { cliArguments, emptyForm, requestOf } from './job-form.ts';
  import { LOWERED_LIMITS, LOWERED_NAMES } from './lowered-limits.ts';
  import PreviewBox from './PreviewBox.svelte';
  import { Submission } from './submission.ts';

  /** Submits a command or a job file, with files from this machine. With `earlier` it starts as that job, and with `replaced` as that schedule. */
  interface Props {
    earlier: { readonly id: string; readonly spec: JobSpec; readonly description: Partial<Pick<JobDescription, 'notify' | 'files'>> & { shards: { count: number | null } }; readonly keptResults?: number; readonly bundles: JobFiles['bundles'] } | null;
    replaced?: ScheduleDetail;
    /** Must replace the form with a new one. */
    onclear: () => void;
  }
  const props: Props = $props();
  const { earlier, replaced } = untrack(() => ({ ...props }));
  const { key, timing, http, identity } = useSession();
  const router = useRouter();
  const query = useQuery({ from: param.oneOf(['command', 'file'], 'command'), schedule: param.flag(), failed: param.flag(), less: param.oneOf(['', ...LOWERED_NAMES], '') });
  const TABS = [{ value: 'command', text: 'Command' }, { value: 'file', text: 'Job file' }] as const;
  const SELECTIONS = [{ value: 'all', text: 'All' }, { value: 'changed', text: 'Only new and changed ones' }, { value: 'new', text: 'Only new ones' }] as const;
  const MAX_NOTES = 8;
  const TYPING_MS = 400;

  /** Set if the form replaces a job that no device can take. */
  const lowered = untrack(() => (earlier === null || query.current.less === '' ? null : LOWERED_LIMITS[query.current.less]));
  let cancelsEarlier = $state(lowered !== null);
  let form = $state(earlier === null ? emptyForm() : { ...formOf(earlier.spec), ...lowered?.changes, notify: earlier.description.notify ? `job:${earlier.id}` : '' });
  const earlierShards = earlier === null || formOf(earlier.spec).source !== 'earlier' ? null : `The same ${earlier.description.shards.count === null ? 'shards' : counted(earlier.description.shards.count, 'shard')} as before`;
  const earlierTable = earlier !== null && 'table' in earlier.spec.shards ? earlier.spec.shards.table : null;
  const earlierPaths = earlier?.bundles.flatMap(({ entries }) => entries.flatMap(({ type, path }) => (type === 'folder' || path.startsWith('.corpgrid-') ? [] : path))) ?? [];
  const earlierFiles = [earlierPaths.length > 0 && listed(earlierPaths, 3), earlierTable?.placeFiles && `the inputs of ${counted(earlierTable.count, 'shard')}`].filter(Boolean).join('; ');
  const shardsNote = earlier && fixedShardsNote(earlier.spec);
  let choices = $state({ keepsFiles: true, movesFiles: true, selection: 'all' as Selection, isRetry: untrack(() => query.current.failed) && Boolean(earlier?.keptResults) });
  /** What the latest packing reported, or why it failed. It stays while the next one runs. */
  let summary = $state.raw<PackSummary | null>(null);
  let obstacle = $state.raw<ProblemJson | null>(null);
  let isCurrent = $state(false);
  let files = $state.raw<readonly DroppedFile[]>([]);
  let jobFile = $state('');
  let schedule = $state<ScheduleRequest>(replaced ? settingsOf(replaced) : { name: '', cron: '0 2 * * *', timeZone: new Intl.DateTimeFormat().resolvedOptions().timeZone, replace: false });
  let scheduleKey = $state('');
  /** The ids of the jobs derive from it. The draft has it once the grid may have got them, with the time. */
  let sent = $state.raw<[id: string, at: number]>(['', 0]);
  const unedited = untrack(() => JSON.stringify([form, choices]));
  const draft = keepDraft(
    JSON.stringify(['job', replaced ? [replaced.tenant, replaced.name, earlier?.spec.name] : earlier?.id, untrack(() => [query.current.less, query.current.failed])]),
    () => ({ form, choices, files, jobFile, schedule, cancelsEarlier, sent }),
    (kept) => ({ form, choices, files, jobFile, schedule, cancelsEarlier, sent } = kept),
    { isPage: true },
  );
  const formId = untrack(() => (Date.now() < sent[1] + REPEATED_WITHIN_MS ? sent[0] : randomId()));
  let step = $state<string | null>(null);
  let isSubmitting = $state(false);
  /** Why the last press of Submit has submitted nothing. */
  let refusal = $state<string | null>(null);
  let drop: FileDrop;
  let submission: Submission | null = null;
  /** Whether `submission` has packed what the form shows, with all data. */
  let isPacked = false;
  onDestroy(() => submission?.close());

  const paths = $derived(files.map(({ path }) => path));
  const jobFiles = $derived(paths.filter((path) => /\.(ya?ml|json)$/i.test(path)).sort((a, b) => rankOf(a) - rankOf(b)).slice(0, 200));
  const request = $derived(query.current.from === 'file' ? { jobFile } : requestOf(form, files.length > 0));
  const line = $derived(`corpgrid ${'jobFile' in request ? `submit ${shellWord((jobFile || 'job.yaml').replace(/^-/, './-'))}` : cliArguments(request)}`);
  const formText = $derived(JSON.stringify([request, form.source, choices]));
  const isRepeated = $derived(earlier !== null && !('jobFile' in request));
  /** Only the schedule's settings change, so it keeps its jobs and its owner. */
  const keepsJobs = $derived(isRepeated && files.length === 0 && JSON.stringify([form, choices]) === unedited);
  const isEmpty = $derived(files.length === 0 && ('jobFile' in request || form.script.trim() === ''));
  const comparison = $derived(summary?.comparison);
  /** The checkbox for the moves stays if declining them makes the packing fail. */
  let moves = $state.raw<Comparison['moves']>(new Map());
  /** A CLI line cannot name what is kept from the earlier job. */
  const hasLine = $derived('jobFile' in request || earlier === null || (!choices.isRetry && form.source !== 'earlier' && !(choices.keepsFiles && (earlierFiles || earlierTable)) && choices.selection === 'all' && moves.size === 0));
  const notes = $derived([...(summary?.warnings ?? []), ...(summary?.leftOut ?? []).map(({ path, reason }) => `${path} ${reason}, so it is left out`)]);
  const submitLabel = $derived(query.current.schedule ? `Save the schedule${notes.length > 0 ? ' anyway' : ''}` : notes.length > 0 ? 'Submit anyway' : 'Submit job');
  const secrets = $derived(summary?.leftOut.flatMap(({ path, reason }) => (reason === REASONS.secret ? path : [])) ?? []);
  /** The files of the shards that the user has chosen not to run again. */
  const skipped = $derived(comparison?.shards && choices.selection !== 'all' ? comparison.shards.unchanged.length + (choices.selection === 'new' ? comparison.shards.changed.length : 0) : 0);

  /** A file named job.yaml comes first, then other YAML files. */
  function rankOf(path: string): number {
    return /(^|\/)job\.\w+$/.test(path) ? 0 : /\.json$/i.test(path) ? 2 : 1;
  }

  function setFiles(next: readonly DroppedFile[]): void {
    // After a reload, the chosen file may be added later than others.
    const isAwaited = jobFile !== '' && !jobFiles.includes(jobFile);
    files = next;
    if (!isAwaited && !jobFiles.includes(jobFile)) jobFile = jobFiles[0] ?? '';
  }

  function checkChosen(): void {
    const chosen = 'jobFile' in request ? jobFile : (request.flags.csv ?? request.flags.jsonl);
    if (chosen === '' || ('jobFile' in request && !jobFiles.includes(jobFile))) throw new GridProblem({ code: 'BAD_REQUEST', message: chosen ? `${chosen} has not been added.` : 'No suitable file has been added.', fix: 'Drop it on this page, or use “Add files”.' });
  }

  /** A preview and a submission pack in the same way, except that the preview of a new job may skip most of the data. */
  async function pack(isPreview: boolean): Promise<Submission> {
    cancel();
    checkChosen();
    step = 'reading the files';
    const started = new Submission((text) => (step &&= text || step));
    submission = started;
    // The files have a preview before the command is typed.
    const filled = { ...form, script: form.script.trim() || 'true' };
    const wanted = 'jobFile' in request ? request : earlier === null ? requestOf(filled, files.length > 0) : requestAgain({ ...earlier, ...choices, ...(choices.isRetry && { selection: 'all' }), schedule: replaced }, filled);
    const read = isPreview && earlier === null && 'flags' in wanted ? sampleOf(files, wanted.flags.csv ?? wanted.flags.jsonl) : files;
    summary = await started.pack(formId, wanted, read, key, query.current.schedule);
    moves = comparison?.moves ?? new Map();
    obstacle = null;
    isCurrent = true;
    isPacked = read === files;
    return started;
  }

  function preview(): void {
    if (isSubmitting || isCurrent) return;
    pack(true).catch(showObstacle);
  }

  function showObstacle(error: unknown): void {
    if (isCancellation(error)) return;
    if (!(error instanceof GridProblem)) throw error;
    summary = null;
    obstacle = error.problem;
    isCurrent = true;
  }

  $effect(() => {
    void [files, formText];
    // The submission would differ from what the form now shows.
    refusal = untrack(() => isSubmitting) ? 'The submission was stopped, because the form has changed. Submit again.' : null;
    cancel();
    isCurrent = false;
    if (!isEmpty) return timing.after(TYPING_MS, preview);
    summary = null;
    obstacle = null;
    return undefined;
  });

  /** Only a warning that the user has not seen needs a second press, and the form then says so. */
  async function submit(): Promise<void> {
    if (replaced && keepsJobs) {
      await http.changeSchedule(replaced.name, changeOf(replaced, schedule), replaced.tenant);
      draft.discard();
      return router.go('/schedules');
    }
    if (!(await drop.refresh())) return;
    isSubmitting = true;
    refusal = null;
    try {
      const seen = new Set(notes);
      const packed = isPacked && submission !== null ? submission : await pack(false);
      if (notes.some((note) => !seen.has(note))) {
        refusal = `Nothing has been submitted yet. Read the warnings, and then correct the job or choose “${submitLabel}”.`;
        return;
      }
      step = 'uploading';
      sent = [formId, Date.now()];
      const ids = await (query.current.schedule ? packed.submit(scheduleKey.trim() || key, scheduleToSave()) : packed.submit(key));
      if (earlier !== null && cancelsEarlier) await http.control(earlier.id, 'cancel').catch(ignoreEnded);
      draft.discard();
      router.go(query.current.schedule ? '/schedules' : ids.length === 1 ? jobHref(ids[0] ?? '') : '/jobs');
    } catch (error) {
      if (!isPacked && error instanceof GridProblem) showObstacle(error);
      if (!isCancellation(error)) throw error;
    } finally {
      isSubmitting = false;
      step = null;
    }
  }

  function scheduleToSave(): ScheduleOrder {
    if (replaced === undefined) return $state.snapshot(schedule);
    const change = { ...changeOf(replaced, schedule), ...(isRepeated && { replaces: earlier?.id }) };
    return { name: replaced.name, tenant: replaced.tenant, change };
  }

  function ignoreEnded(error: unknown): void {
    if (!(error instanceof GridProblem) || error.problem.code !== 'CONFLICT') throw error;
  }

  function stop(): void {
    cancel();
    isSubmitting = false;
    preview();
  }

  function cancel(): void {
    submission?.close();
    submission = null;
    isPacked = false;
    step = null;
  }
</script>

{#snippet whatWillRun()}
  {#if !isEmpty}
    <section class="preview stack raised" aria-label="What will run" aria-busy={!isCurrent}>
      <h2 class="caption">What will run{#if !isCurrent && !isSubmitting}<span class="footnote">&nbsp;· {step ?? 'updating'}…</span>{/if}</h2>
      {#if obstacle}<p role="status"><b><Sentence text={obstacle.message} isVerbatim /></b> {#if obstacle.fix}<Sentence text={obstacle.fix} />{/if}</p>{/if}
      {#each summary?.previews ?? [] as job, n (n)}
        <PreviewBox preview={job} {skipped} hasCommand={'jobFile' in request || form.script.trim() !== ''} showsName={summary?.previews.length !== 1} />
      {/each}
      {#if isRepeated && choices.isRetry && summary}<p><b>Of these, the shards that have a result and the same input do not run again.</b></p>{/if}
      {#if comparison}<ComparedFiles {comparison} />{/if}
    </section>
  {/if}
{/snippet}

<div class="columns">
  <Tabs label="Kind of job" tabs={TABS} selected={query.current.from} onselect={(from) => query.set({ from })}>
    <Form submit={submitLabel} onsubmit={submit} {...isSubmitting ? { oncancel: stop } : {}}>
      {#if draft.wasRestored && !isEmpty}<Notice tone="note"><div class="toolbar"><p>The form has your earlier input.</p><Button onclick={() => (draft.discard(), props.onclear())}>Reset the form</Button></div></Notice>{/if}
      {#if replaced && replaced.steps.length > 1}
        <Notice tone={isRepeated ? 'note' : 'warn'}><p>{isRepeated ? `This changes only the step ${earlier?.spec.name}.` : `This replaces all ${replaced.steps.length} steps.`}</p></Notice>
      {/if}
      {#if replaced && !keepsJobs && personName(replaced.key.name) !== personName(identity.get()?.name ?? '')}
        <Notice tone="warn"><p>With your changes, the schedule of {replaced.key.name} will belong to you, and use your secrets.</p></Notice>
      {/if}
      {#if query.current.schedule}<ScheduleFields bind:form={schedule} bind:key={scheduleKey} isEdit={replaced !== undefined} />{/if}
      {#if lowered}
        <Notice tone="note"><p>{lowered.note}</p></Notice>
        <CheckField label="Cancel the waiting job when this one is submitted" bind:checked={cancelsEarlier} />
      {/if}
      <FileDrop bind:this={drop} {files} onchange={setFiles} hint={'jobFile' in request ? 'A job file and the files that it names.' : isRepeated ? 'New or corrected files. An added file replaces the one with the same path.' : 'Programs and inputs. A file with a shard of its own goes only to that shard.'} />
      {#if 'jobFile' in request}
        <SelectField label="Job file" options={jobFiles.length === 0 ? [{ value: '', text: 'Add a YAML or JSON file above' }] : [...new Set([...jobFiles, jobFile])].map((path) => ({ value: path, text: path }))} bind:value={jobFile} />
        {@render whatWillRun()}
      {:else}
        {#if earlier?.description.files === null}<Notice tone="warn"><p>The grid no longer has the earlier job’s shared files. Add them again.</p></Notice>{/if}
        {#if earlierFiles}<CheckField label="Keep the earlier job’s files" hint={earlierFiles} bind:checked={choices.keepsFiles} />{/if}
        {#if moves.size > 0}
          <CheckField label="Put added files where the job expects them" hint={listed(Array.from(moves, ([from, to]) => `${from} → ${to || 'the working directory'}`), 3)} bind:checked={choices.movesFiles} />
        {/if}
        {#if isRepeated}
          {#if earlier?.keptResults}<CheckField label="Run only the shards without a result" hint="The new job keeps {counted(earlier.keptResults, 'result')}, except where a shard’s own input has changed." bind:checked={choices.isRetry} />{/if}
          {#if !choices.isRetry && (fileSourceOf(form) || (form.source === 'earlier' && earlierTable?.placeFiles))}<div class="half"><SelectField label="Shards to run" options={SELECTIONS} bind:value={choices.selection} /></div>{/if}
          {#if shardsNote && form.source === 'earlier'}<Notice tone="note"><p><Sentence text={shardsNote} /></p></Notice>{/if}
        {/if}
        <CommandFields bind:form paths={choices.keepsFiles ? [...paths, ...earlierPaths] : paths} {earlierShards} {isRepeated} showsLimits={lowered !== null}>{@render whatWillRun()}</CommandFields>
      {/if}
      {#if notes.length > 0}
        <Notice tone="warn" role="alert">
          <p><b>Check this before you submit.</b></p>
          {#each notes.slice(0, MAX_NOTES) as note}<p><Sentence text={note} isFragment isVerbatim /></p>{/each}
          {#if notes.length > MAX_NOTES}<p>and {count(notes.length - MAX_NOTES)} more</p>{/if}
          {#if 'jobFile' in request}
            {#if secrets.length > 0}<p>To send {listed(secrets)} anyway, name each under <code>inputs</code> in the job file.</p>{/if}
          {:else}
            {#each secrets.slice(0, MAX_NOTES) as path (path)}<p><Button onclick={() => (form.input = `${form.input}\n${path}`.trim())}>Send {path} anyway</Button></p>{/each}
          {/if}
        </Notice>
      {/if}
      {#if refusal}<p role="status"><b>{refusal}</b></p>{/if}
      {#if isSubmitting && step !== null}<p class="quiet" role="status">{step}</p>{/if}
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
  .preview {
    gap: var(--sp-2);
    padding: var(--sp-3) var(--sp-4);
    border-color: var(--line);
  }
  .half {
    max-width: 424px;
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
