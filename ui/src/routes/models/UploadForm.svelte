<script lang="ts">
  import { proxy } from 'comlink';
  import { onDestroy } from 'svelte';

  import { stemOf } from '#contract/gguf/gguf-split.ts';
  import { ModelName, type PullReport } from '#contract/inference/models.ts';
  import { SINGLE_UPLOAD_LIMIT } from '#contract/primitives.ts';

  import { useRouter, useSession } from '../../app/context.ts';
  import { keepDraft } from '../../app/keep-draft.svelte.ts';
  import { modelHref } from '../../app/links.ts';
  import { GridProblem } from '../../live/problem.ts';
  import Command from '../../parts/Command.svelte';
  import Field from '../../parts/Field.svelte';
  import Form from '../../parts/Form.svelte';
  import { bytes } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';
  import TextField from '../../parts/TextField.svelte';
  import type { ModelUploader, OnUploadStep } from '../../worker/model.worker.ts';
  import { isCancellation, UploadTask } from '../../worker/upload-task.ts';
  import DeviceLimitFields from './DeviceLimitFields.svelte';

  /** Uploads a GGUF model from this computer. The coordinator joins one that exceeds the size of an object, as a pull. */
  const { onstarted, onclose }: { onstarted: (pull: PullReport) => void; onclose: () => void } = $props();
  const { http, key } = useSession();
  const router = useRouter();

  let files = $state.raw<readonly File[]>([]);
  let name = $state('');
  let limits = $state({});
  const draft = keepDraft('upload', () => ({ name, limits }), (kept) => ({ name, limits } = kept));
  let step = $state<{ text: string; share?: number } | null>(null);
  let task: UploadTask<ModelUploader> | null = null;
  onDestroy(() => task?.close());

  const defaultName = $derived(stemOf(files[0]?.name ?? '').replaceAll(/[^\w.:@-]+/g, '-'));
  const onStep: OnUploadStep = (done, size, total) => {
    step &&= { text: `${done === 'read' ? 'Computing the checksum' : 'Uploading'}: ${bytes(size)} of ${bytes(total)}. Keep this page open.`, share: size / total };
  };

  async function upload(): Promise<void> {
    const { data: checked, error } = ModelName.safeParse(name.trim() || defaultName);
    if (checked === undefined) throw new GridProblem({ code: 'BAD_REQUEST', path: 'name', message: `This is not a valid name: ${error?.issues[0]?.message}` });
    step = { text: 'Reading the header of the file.' };
    task = new UploadTask<ModelUploader>(new Worker(new URL('../../worker/model.worker.ts', import.meta.url), { type: 'module' }));
    try {
      const file = await task.call((remote) => remote.upload(key, files, proxy(onStep)));
      step = { text: 'The coordinator is checking the model.' };
      if (file.size > SINGLE_UPLOAD_LIMIT) return onstarted(await http.joinModel({ name: checked, file, parts: [file], ...limits }));
      await http.addModel({ name: checked, file, ...limits });
      draft.discard();
      router.go(modelHref(checked));
    } catch (failure) {
      if (!isCancellation(failure)) throw failure;
    } finally {
      step = null;
      task.close();
    }
  }
</script>

<svelte:window onbeforeunload={(event) => step !== null && event.preventDefault()} />

<Section title="Upload a model" hint="The grid stores it once, and devices get it from there.">
  <div class="columns">
    <Form submit="Upload" onsubmit={upload} oncancel={onclose} cancel={step === null ? 'Close' : 'Cancel'}>
      <Field label="GGUF file" hint="For a model in several parts, choose all of them.">
        {#snippet children(control)}<input {...control} type="file" accept=".gguf" multiple required onchange={(event) => (files = [...(event.currentTarget.files ?? [])])} />{/snippet}
      </Field>
      <TextField label="Name" name="name" maxlength={120} placeholder="default: {defaultName || 'the file’s name'}" bind:value={name} />
      <DeviceLimitFields bind:limits />
      {#if step !== null}
        <p class="quiet">{step.text}</p>
        <progress aria-label="Upload" {...step.share === undefined ? {} : { value: step.share }}></progress>
      {/if}
    </Form>
    <div class="other">
      <h3>A safetensors model</h3>
      <p>This form takes only GGUF. If the model is on Hugging Face, <a href="/models?pull">pull it from there</a>, and the coordinator converts it. A folder on this computer needs the <a href="/settings?tab=account">CLI</a>:</p>
      <Command text="corpgrid models pull ./FOLDER" />
    </div>
  </div>
</Section>

<style>
  .columns {
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 320px), 480px));
    gap: var(--sp-5) var(--sp-6);
  }
  .other {
    display: grid;
    gap: var(--sp-2);
    color: var(--ink-2);
  }
  h3 {
    font-size: var(--fs-1);
    font-weight: 520;
  }
  input::file-selector-button {
    margin-right: var(--sp-3);
    padding: 2px var(--sp-2);
    color: inherit;
    font: inherit;
    background: none;
    border: 1px solid var(--line-strong);
    border-radius: var(--r-2);
  }
  progress {
    width: 100%;
    accent-color: var(--cobalt);
  }
</style>
