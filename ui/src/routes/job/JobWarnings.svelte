<script lang="ts">
  import type { JobSummary } from '#contract/api/live.ts';
  import { listed } from '#sdk/client/pack/amounts.ts';

  import { useMay, useRouter, useSession } from '../../app/context.ts';
  import { jobHref } from '../../app/links.ts';
  import { randomId } from '../../live/random-id.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Sentence from '../../parts/Sentence.svelte';

  /** A job's warnings. If it wrote files that it did not return, a button runs it again with them. */
  const { summary }: { summary: JobSummary } = $props();
  const { http } = useSession();
  const may = useMay();
  const router = useRouter();
  const action = new Action();
  /** A second try after a lost response creates no second job. */
  const id = randomId();

  /** The advice is that of one shard, and others may write files of other types. A wildcard takes no unchanged input. */
  const patterns = $derived([...new Set(summary.advisedOutputs?.map((pattern) => pattern.replace(/\*\.\w+$/, '*')))]);
  const canRepeat = $derived(summary.finishedAt !== null && summary.open === undefined && summary.session === undefined && may('POST /api/jobs'));

  async function runWithFiles(): Promise<void> {
    const [spec, { notify }] = await Promise.all([http.jobSpec(summary.id), http.describeJob(summary.id)]);
    const outputs = [...new Set([...(spec.outputs ?? []), ...patterns])];
    await http.submit({ id, spec: { ...spec, outputs }, ...(notify && { notify: [{ to: `job:${summary.id}`, on: 'end' }] }) });
    router.go(jobHref(id));
  }
</script>

<Notice tone="warn">
  {#each summary.warnings ?? [] as { text } (text)}<p><Sentence {text} /></p>{/each}
  {#if patterns.length > 0 && canRepeat}
    <div class="toolbar">
      <Button look="solid" busy={action.busy} onclick={() => action.run(runWithFiles)}>Run again and keep the files</Button>
      <p class="caption">Other shards may have written such files too. Every shard runs again, and returns <code>{listed(patterns)}</code>.{summary.hasOutputs ? '' : ' Printed text then goes only to the log.'}</p>
    </div>
  {/if}
</Notice>
{#if action.problem}<Problem problem={action.problem} title="The job could not be submitted." />{/if}

<style>
  .toolbar {
    margin-top: var(--sp-2);
  }
</style>
