<script lang="ts">
  import { tick } from 'svelte';

  import { listed } from '#sdk/client/pack/amounts.ts';

  import { Action } from '../../../parts/action.svelte.ts';
  import Button from '../../../parts/Button.svelte';
  import { bytes, count, counted } from '../../../parts/format.ts';
  import Notice from '../../../parts/Notice.svelte';
  import Problem from '../../../parts/Problem.svelte';
  import type { DroppedFile } from '../../../platform/mounted-files.ts';
  import { currentFiles, droppedFiles, expirePickedFolders, type Item, pickedFiles, topNameOf, withAdded, withRestored } from './dropped-files.ts';

  /** The files of a job. The whole window accepts a drop, so that a miss does not open the file in place of the form. */
  const { files, hint, onchange }: { files: readonly DroppedFile[]; hint: string; onchange: (files: readonly DroppedFile[]) => void } = $props();
  const MAX_LISTED = 12;
  const action = new Action();
  let isOver = $state(false);
  let replaced = $state.raw<readonly Item[]>([]);
  /** A file has changed on disk, so its earlier version cannot be kept. */
  let asksAgain = false;
  /** The browser's file dialog takes the focus, although the user has not left the form. */
  let isPicking = false;
  let group: HTMLElement;
  let filePicker: HTMLInputElement;
  let folderPicker: HTMLInputElement;

  const groups = $derived([...Map.groupBy(files, topNameOf)]);
  const sizeOf = (some: readonly DroppedFile[]): string => bytes(some.reduce((sum, { file }) => sum + file.size, 0));

  const replacedNames = $derived([...new Set(replaced.flatMap((item) => item.slice(0, 1).map(topNameOf)))]);

  function add(added: readonly DroppedFile[]): void {
    const next = withAdded(files, added);
    if (!asksAgain) replaced = [...replaced, ...next.replaced];
    asksAgain = false;
    onchange(next.all);
  }

  /** Call it before a submission. Passes changes on disk to `onchange`, or asks for a file again and resolves to false. */
  export async function refresh(): Promise<boolean> {
    const isCurrent = await action.run(async () => {
      const before = files;
      const current = await currentFiles(before);
      if (files === before && current !== before) onchange(current);
    });
    asksAgain = !isCurrent;
    await tick();
    if (!isCurrent) group.scrollIntoView({ block: 'nearest' });
    return isCurrent;
  }

  function keepBoth(): void {
    onchange(withRestored(files, replaced));
    replaced = [];
  }

  /** Without a name, it removes all files. */
  function remove(name?: string): void {
    const stays = (file: DroppedFile): boolean => name !== undefined && topNameOf(file) !== name;
    replaced = replaced.filter((item) => item.every(stays));
    action.clear();
    onchange(files.filter(stays));
  }

  function ondragover(event: DragEvent): void {
    isOver = event.dataTransfer?.types.includes('Files') === true;
    if (isOver) event.preventDefault();
  }

  function ondrop(event: DragEvent): void {
    const transfer = event.dataTransfer;
    isOver = false;
    if (transfer?.types.includes('Files') !== true) return;
    event.preventDefault();
    void action.run(async () => add(await droppedFiles(transfer)));
  }

  function pick(input: HTMLInputElement): void {
    isPicking = true;
    input.click();
  }

  function onpicked({ currentTarget: input }: { currentTarget: HTMLInputElement }): void {
    const added = pickedFiles(input.files);
    input.value = '';
    isPicking = false;
    void action.run(() => add(added));
  }
</script>

<svelte:window {ondragover} {ondrop} ondragleave={() => (isOver = false)} onblur={() => isPicking || expirePickedFolders()} />

<div bind:this={group} class={['drop stack', { over: isOver }]} role="group" aria-label="Files">
  <div class="toolbar">
    <p><b>{action.busy ? 'Listing the files…' : 'Drop files or folders here'}</b><br /><span class="quiet">{hint}</span></p>
    <div class="end">
      <Button onclick={() => pick(filePicker)}>Add files</Button>
      <Button onclick={() => pick(folderPicker)}>Add folder</Button>
    </div>
  </div>
  <input bind:this={filePicker} type="file" multiple hidden aria-label="Files to add" onchange={onpicked} oncancel={() => (isPicking = false)} />
  <input bind:this={folderPicker} type="file" webkitdirectory hidden aria-label="Folder to add" onchange={onpicked} oncancel={() => (isPicking = false)} />
  {#if action.problem}<Problem problem={action.problem} />{/if}
  {#if replaced.length > 0}
    <Notice tone="warn" role="alert">
      <div class="toolbar">
        <p class="names"><b>{listed(replacedNames)} replaced what you added earlier under {replacedNames.length === 1 ? 'that name' : 'those names'}.</b> Keeping both adds a number to the earlier name.</p>
        <div class="end"><Button onclick={() => action.run(keepBoth)}>Keep both</Button></div>
      </div>
    </Notice>
  {/if}
  {#if files.length > 0}
    <ul>
      {#each groups.slice(0, MAX_LISTED) as [name, members] (name)}
        {const isFolder = $derived(members[0]?.path !== name)}
        <li>
          <code>{name}{isFolder ? '/' : ''}</code>
          <span class="quiet">{isFolder ? `${counted(members.length, 'file')}, ` : ''}{sizeOf(members)}</span>
          <button type="button" aria-label="Remove {name}" onclick={() => remove(name)}>Remove</button>
        </li>
      {/each}
      {#if groups.length > 1}
        <li>
          <span class="quiet">{groups.length > MAX_LISTED ? `and ${count(groups.length - MAX_LISTED)} more; ` : ''}{counted(files.length, 'file')} in all, {sizeOf(files)}</span>
          <button type="button" onclick={() => remove()}>Remove all</button>
        </li>
      {/if}
    </ul>
  {/if}
</div>

<style>
  .drop {
    padding: var(--sp-4);
    border: 1px dashed var(--line-strong);
    border-radius: var(--r-2);
  }
  .over {
    border-color: var(--verdigris);
    background: var(--verdigris-wash);
  }
  .names {
    flex: 1 1 260px;
    overflow-wrap: anywhere;
  }
  li {
    display: flex;
    gap: var(--sp-3);
    align-items: baseline;
    padding: 4px 0;
    font-size: var(--fs-1);
    border-top: 1px solid var(--line);
  }
  li button {
    flex: none;
    margin-left: auto;
    color: var(--ink-2);
    text-decoration: underline;
    text-underline-offset: 3px;
  }
</style>
