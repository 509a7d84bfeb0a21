<script lang="ts">
  import Button from '../../../parts/Button.svelte';
  import { bytes, count } from '../../../parts/format.ts';
  import Modal from '../../../parts/Modal.svelte';
  import Column from '../../../parts/table/Column.svelte';
  import DataTable from '../../../parts/table/DataTable.svelte';
  import FileView from './FileView.svelte';
  import type { Output } from './output-index.ts';
  import Thumbnail from './Thumbnail.svelte';

  /** One page of outputs, as a gallery or as a list. Each opens in a dialog. */
  const { job, files, isGallery, onchoose }: { job: string; files: readonly Output[]; isGallery: boolean; onchoose: (shard: number) => void } = $props();
  const keyOf = ({ shard, path }: Output): string => `${shard} ${path ?? ''}`;
  const sourceOf = ({ shard, input, unverified }: Output): string => `${input || `shard ${count(shard)}`}${unverified ? ', unverified' : ''}`;
  let opened = $state.raw<Output | null>(null);
</script>

{#if isGallery}
  <ul aria-label="Pictures">
    {#each files as file (keyOf(file))}
      <li>
        <button type="button" onclick={() => (opened = file)}>
          <Thumbnail {job} {file} />
          <b class="small">{file.name}</b>
          <span class="footnote">{sourceOf(file)}</span>
        </button>
      </li>
    {/each}
  </ul>
{:else}
  <div class="list" role="region" aria-label="Files of all shards">
    <DataTable rows={files} key={keyOf} stacked={false}>
      {#snippet columns(file)}
        <Column name="File" kind="header" class="wrap"><button type="button" onclick={() => (opened = file)}>{file.name}</button></Column>
        <Column name="From" class="wrap"><span>{sourceOf(file)}</span></Column>
        <Column name="Size" kind="number" width="84px">{bytes(file.size)}</Column>
      {/snippet}
    </DataTable>
  </div>
{/if}

{#if opened}
  {const file = $derived(opened)}
  <Modal title={file.name} wide dismissible onclose={() => (opened = null)}>
    {#snippet children(close)}
      <FileView {job} {file}>
        <Button onclick={() => (close(), onchoose(file.shard))}>Show its shard</Button>
        <Button onclick={close}>Close</Button>
      </FileView>
    {/snippet}
  </Modal>
{/if}

<style>
  ul {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(max(140px, 14%), 1fr));
    gap: var(--sp-4) var(--sp-3);
  }
  li button {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    width: 100%;
  }
  button {
    padding: 0;
    text-align: left;
  }
  li,
  .list {
    overflow-wrap: anywhere;
  }
  b,
  .list button {
    font-weight: 520;
  }
  button:hover b,
  .list button {
    text-decoration: underline;
    text-underline-offset: 3px;
  }
</style>
