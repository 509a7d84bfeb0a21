<script lang="ts">
  import type { Snippet } from 'svelte';

  import { useSession } from '../../../app/context.ts';
  import { isTransient } from '../../../live/problem.ts';
  import { Action } from '../../../parts/action.svelte.ts';
  import Button from '../../../parts/Button.svelte';
  import { bytes, count } from '../../../parts/format.ts';
  import Problem from '../../../parts/Problem.svelte';
  import { saveFile } from '../../../parts/save-file.ts';
  import Skeleton from '../../../parts/Skeleton.svelte';
  import { loaded } from '../loaded.svelte.ts';
  import { imageTypeOf, MAX_IMAGE_BYTES } from '../outputs/image-type.ts';
  import PreviewBody from '../outputs/PreviewBody.svelte';
  import type { Output } from './output-index.ts';
  import { readFile } from './read-file.ts';

  /** One output with its preview. The parent creates a new instance for each file, and may add buttons. */
  const { job, file, children }: { job: string; file: Output; children?: Snippet } = $props();
  const { http } = useSession();
  const saving = new Action();

  const shown = loaded(
    () => file.sha256,
    async () => {
      const { MAX_TEXT_BYTES, previewOf } = await import('../outputs/preview.ts');
      const read = async (length: number): Promise<Uint8Array<ArrayBuffer>> => new Uint8Array(await (await readFile(http, job, file, length)).arrayBuffer());
      const head = await read(MAX_TEXT_BYTES);
      const needsRest = head.length < file.size && file.size <= MAX_IMAGE_BYTES && imageTypeOf(head) !== undefined;
      const start = needsRest ? await read(file.size) : head;
      return { bytes: start, size: file.size, preview: previewOf(file.path, start, file.size) };
    },
  );

  async function save(): Promise<void> {
    saveFile(file.name.slice(file.name.lastIndexOf('/') + 1), await readFile(http, job, file));
  }
</script>

{#if shown.problem}
  <Problem problem={shown.problem} title="The file could not be read." again={isTransient(shown.problem)} />
{:else if shown.value}
  <PreviewBody shown={shown.value} name={file.name} label="Contents of {file.name}" />
{:else}
  <Skeleton label="The file is loading" rows={3} />
{/if}
{#if saving.problem}<Problem problem={saving.problem} title="The file could not be saved." />{/if}
<div class="toolbar">
  <p class="quiet">{file.path ?? 'Printed text'}, {bytes(file.size)}, from {file.input || `shard ${count(file.shard)}`}{file.unverified ? '. Unverified: it differs between the devices' : ''}</p>
  <div class="end">
    <Button busy={saving.busy} onclick={() => saving.run(save)}>Save</Button>
    {@render children?.()}
  </div>
</div>

<style>
  p {
    min-width: 0;
    overflow-wrap: anywhere;
  }
</style>
