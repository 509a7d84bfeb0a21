<script lang="ts">
  import { tick } from 'svelte';

  import type { JobSummary } from '#contract/api/live.ts';
  import { personName } from '#contract/api/person.ts';
  import type { RetryChanges } from '#contract/api/retry.ts';
  import { fileNameOf, lostOutputFix, lostOutputsText } from '#contract/jobs/results-layout.ts';

  import { useMay, useRouter, useSession } from '../../app/context.ts';
  import { erasureHref, jobHref } from '../../app/links.ts';
  import { isStopped } from '../../charts/cell-kinds.ts';
  import { acceptedOf } from '../../charts/job-segments.ts';
  import { GridProblem, isTransient } from '../../live/problem.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import type { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import Dialog from '../../parts/Dialog.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import { saveFile } from '../../parts/save-file.ts';
  import { cancelText } from './cancel-text.ts';
  import RetryDialog from './RetryDialog.svelte';

  /** The actions that the job's state and the user's role allow. The parent shows the error of `action`. */
  const { summary, action, isCommand, hidesResults }: { summary: JobSummary; action: Action; isCommand: boolean | null; hidesResults: boolean } = $props();
  const { http } = useSession();
  const identity = reactive(useSession().identity);
  const router = useRouter();
  const mayUse = useMay();
  const may = (route: string): boolean => mayUse(route, summary.submittedBy);
  let cancelDialog: Dialog;
  let retryDialog: RetryDialog;
  let eraseDialog: Dialog;
  let suspendedDialog: Dialog;
  let suspendedText = $state('');
  let ownerDialog: Confirm;
  let askedVerb = $state('Pause');
  let priorityDialog: Confirm;
  let timeDialog: Confirm;
  let hours = $state<number | null>(null);
  const storedPriority = $derived(summary.priority ?? 0);
  let priority = $derived<number | null>(storedPriority);

  const isOpen = $derived(['queued', 'running', 'paused'].includes(summary.state));
  const toggle = $derived(summary.state === 'paused' ? 'resume' : 'pause');
  const stopped = $derived(isStopped(summary.state));
  const accepted = $derived(acceptedOf(summary.counts));
  const remaining = $derived(summary.shards - accepted);
  const hasResults = $derived(summary.state === 'done' || (stopped && (accepted > 0 || summary.session !== undefined || ((summary.hasOutputs ?? summary.hasChanges) === true && summary.counts.failed > 0))));

  let buttons: HTMLElement | undefined;
  // If the focused button disappears with a change of state, the heading takes the focus.
  $effect.pre(() => {
    void summary.state;
    if (buttons?.contains(document.activeElement))
      void tick().then(() => {
        if (document.activeElement === document.body) document.querySelector('h1')?.focus();
      });
  });

  async function retry(failed: boolean, changes: RetryChanges = {}): Promise<void> {
    const { id } = await http.retry(summary.id, undefined, failed, changes);
    router.go(jobHref(id));
  }

  /** Asks first if the job is a colleague's. */
  function interrupt(verb: 'Pause' | 'Suspend', act: () => Promise<unknown>): void {
    const run = (): void => void action.run(act);
    askedVerb = verb;
    if (personName(summary.submittedBy) === personName(identity.current?.name ?? '')) run();
    else ownerDialog.ask(`${verb} ${summary.name}?`, run);
  }

  function pauseOrResume(): void {
    if (toggle === 'pause') interrupt('Pause', () => http.control(summary.id, 'pause'));
    else void action.run(() => http.control(summary.id, 'resume'));
  }

  async function suspend(): Promise<void> {
    suspendedText = (await http.suspendJob(summary.id)).suspension.text;
    suspendedDialog.open();
  }

  async function erase(route: (id: string) => Promise<unknown>): Promise<void> {
    const { id } = summary;
    await route(id);
    router.go(erasureHref(id));
  }

  /** The browser streams the archive to disk from a signed link. */
  async function download(format: 'tar.gz' | 'zip'): Promise<void> {
    const { url } = await http.archiveLink(summary.id, format);
    Object.assign(document.createElement('a'), { href: url, download: '' }).click();
    const { shards } = await http.lostOutputs(summary.id, { verify: 'all' }).catch((error: unknown) => {
      // A proxy may end the check of a large job. The download continues, and its partial.json names the lost outputs.
      if (error instanceof GridProblem && isTransient(error.problem)) return { shards: [] };
      throw error;
    });
    if (shards.length > 0) throw new GridProblem({ code: 'OBJECT_MISSING', message: `${lostOutputsText(shards)}. The download has the others`, fix: lostOutputFix(summary.id) });
  }

  async function saveMerged(): Promise<void> {
    const file = await http.resultFile(summary.id, `${fileNameOf(summary.name)}-result`);
    saveFile(file.name, new Blob([file.bytes], { type: file.type }));
  }
</script>

<div class="flow" bind:this={buttons}>
  {#if isOpen && may(`POST /api/jobs/:id/${toggle}`)}
    <Button busy={action.busy} onclick={pauseOrResume}>{toggle === 'resume' ? 'Resume' : 'Pause'}</Button>
  {/if}
  {#if isOpen && !summary.session && summary.counts.leased + summary.counts.voting > 0 && may('POST /api/jobs/:id/suspend')}
    <Button busy={action.busy} title="Pauses the job, and also suspends its running shards." onclick={() => interrupt('Suspend', suspend)}>Suspend</Button>
  {/if}
  {#if isOpen && may('PUT /api/jobs/:id/priority')}<Button onclick={() => priorityDialog.open()}>Priority</Button>{/if}
  {#if isOpen && summary.session && may('PUT /api/jobs/:id/time-limit')}<Button onclick={() => timeDialog.open()}>Time limit</Button>{/if}
  {#if isOpen && may('POST /api/jobs/:id/cancel')}<Button onclick={() => cancelDialog.open()}>Cancel</Button>{/if}
  {#if stopped && summary.open === undefined && may('POST /api/jobs/:id/retry')}
    {#if remaining > 0}
      <Button look="solid" busy={action.busy} title="A new job runs only the shards without a result." onclick={() => action.run(() => retry(true))}>{accepted === 0 ? 'Retry' : summary.counts.failed > 0 ? 'Retry failed shards' : 'Run the remaining shards'}</Button>
      {#if isCommand && accepted > 0 && may('GET /api/jobs/:id/spec')}
        <Button title="Opens the form, to run the shards without a result with corrected files." onclick={() => router.go(`/jobs/new?again=${summary.id}&failed`)}>Fix and retry</Button>
      {/if}
    {/if}
    <Button busy={action.busy} onclick={() => retryDialog.open()}>Retry with other limits</Button>
    {#if isCommand === false}<Button busy={action.busy} onclick={() => action.run(() => retry(false))}>Run again</Button>{/if}
  {/if}
  {#if isCommand && summary.finishedAt !== null && summary.open === undefined && may('GET /api/jobs/:id/spec')}
    <Button title="Opens the form with this job's command, files and limits." onclick={() => router.go(`/jobs/new?again=${summary.id}`)}>Run again</Button>
  {/if}
  {#if (stopped || summary.state === 'done') && may('DELETE /api/jobs/:id')}<Button onclick={() => eraseDialog.open()}>Delete or erase</Button>{/if}
  {#if !hidesResults && summary.hasMerge && summary.state === 'done'}<Button busy={action.busy} onclick={() => action.run(saveMerged)}>Save merged result</Button>{/if}
  {#if !hidesResults}
    <div class="download">
      <Button look={stopped ? 'line' : 'solid'} disabled={!hasResults} busy={action.busy} title={hasResults ? undefined : stopped ? 'The job ended before any shard was done.' : 'Results are available when the job has ended.'} onclick={() => action.run(() => download('zip'))}>
        Download results
      </Button>
      {#if hasResults}<Button busy={action.busy} aria-label="Download as .tar.gz" title="The same results as a compressed .tar.gz file instead of a .zip file." onclick={() => action.run(() => download('tar.gz'))}>.tar.gz</Button>{/if}
    </div>
  {/if}
</div>

<RetryDialog bind:this={retryDialog} {summary} onretry={(changes) => retry(true, changes)} />
<Confirm bind:this={priorityDialog} title="Priority of {summary.name}" confirm="Change the priority" look="solid" onconfirm={() => http.setPriority(summary.id, priority ?? 0)}>
  <NumberField label="Priority" name="priority" hint="From -100 to 100. It goes before its tenant’s jobs of a lower priority, whose running shards make room within about 20 s if they can be interrupted. Other tenants are not affected." required min={-100} max={100} step={1} bind:value={priority} />
</Confirm>
<Confirm bind:this={timeDialog} title="Time limit of {summary.name}" confirm="Change the time limit" look="solid" onconfirm={() => http.setTimeLimit(summary.id, (hours ?? 0) * 3_600)}>
  <NumberField label="Hours" name="hours" hint="Counted from the session’s start, up to 336 (14 days). An idle session still ends earlier." required min={1} max={336} step={1} bind:value={hours} />
</Confirm>
<Confirm bind:this={ownerDialog} confirm="{askedVerb} the job" cancel="Keep it running" look="solid">
  <p>{askedVerb === 'Pause' ? 'Its running shards continue, and no others start.' : 'Its running shards free their cores, and later continue where they stopped.'} The job stays paused until someone chooses Resume.</p>
</Confirm>
<Dialog bind:this={suspendedDialog} title="{summary.name} is paused">
  {#snippet children(close)}
    <p>{suspendedText}.</p>
    <p>Choose Resume to continue the job.</p>
    <div class="end flow"><Button onclick={close}>OK</Button></div>
  {/snippet}
</Dialog>
<Dialog bind:this={eraseDialog} title="Delete or erase {summary.name}?">
  {#snippet children(close)}
    {const choose = (route: (id: string) => Promise<unknown>): void => {
      close();
      void action.run(() => erase(route));
    }}
    <p>The devices that ran the job erase their copies of its data. Deleting the job also removes its results, logs and receipts from the grid, and cannot be undone.</p>
    <div class="end flow">
      <Button onclick={close}>Keep everything</Button>
      <Button onclick={() => choose(http.eraseJob)}>Erase from devices</Button>
      <Button look="danger" onclick={() => choose(http.deleteJob)}>Delete the job</Button>
    </div>
  {/snippet}
</Dialog>

<!-- It closes before the request, so that the focus is back on the button when the state changes. -->
<Dialog bind:this={cancelDialog} title="Cancel {summary.name}?">
  {#snippet children(close)}
    <p>{cancelText([summary])}</p>
    <div class="end flow">
      <Button onclick={close}>Keep the job</Button>
      <Button
        look="danger"
        onclick={() => {
          close();
          void action.run(() => http.control(summary.id, 'cancel'));
        }}>Cancel the job</Button
      >
    </div>
  {/snippet}
</Dialog>

<style>
  .download {
    display: flex;
  }
  .download > :global(button:not(:last-child)) {
    border-start-end-radius: 0;
    border-end-end-radius: 0;
  }
  .download > :global(button + button) {
    border-left: 0;
    border-start-start-radius: 0;
    border-end-start-radius: 0;
  }
  .end {
    justify-content: end;
    margin-top: var(--sp-2);
  }
</style>
