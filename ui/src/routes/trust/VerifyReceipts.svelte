<script lang="ts">
  import { onDestroy } from 'svelte';

  import type { ProblemJson } from '#contract/api/live.ts';
  import { PublicKey } from '#contract/primitives.ts';

  import { useSession } from '../../app/context.ts';
  import { tolerantStorage } from '../../app/storage.ts';
  import { createPinnedKey } from '../../live/pinned-key.ts';
  import Button from '../../parts/Button.svelte';
  import Field from '../../parts/Field.svelte';
  import { counted } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import TextField from '../../parts/TextField.svelte';
  import type { FileCheck } from '../../worker/file-check.ts';
  import { createVerifier } from '../../worker/verifier.ts';
  import ReceiptVerdict from './ReceiptVerdict.svelte';

  /** Verifies dropped, chosen or pasted receipts in a worker. They are not uploaded. */
  const { http, identity, timing } = useSession();
  const verifier = createVerifier();
  onDestroy(() => verifier.close());
  const DELAY_MS = 200;
  const ownKey = identity.get()?.gridKey ?? '';
  const pinned = createPinnedKey(tolerantStorage(() => localStorage));
  let hasKeyChanged = $state(pinned.see(ownKey) === 'changed');

  let files = $state.raw<readonly File[]>([]);
  let otherKey = $state('');
  let text = $state('');
  let check = $state.raw<FileCheck | null>(null);
  let hasCompletion = $state(false);
  let problem = $state.raw<ProblemJson | null>(null);
  /** The receipts that are done; null while nothing runs. */
  let progress = $state<number | null>(null);
  let isOver = $state(false);
  const gridKey = $derived(otherKey.trim().toLowerCase() || ownKey);

  $effect(() => {
    const chosen = files;
    const options = { gridKey, text: text === '' ? undefined : text };
    check = null;
    problem = null;
    progress = null;
    if (chosen.length === 0) return;
    if (!PublicKey.safeParse(gridKey).success) {
      problem = { code: 'BAD_REQUEST', message: 'The expected grid key is not 64 hex digits.', fix: '`corpgrid up` prints it.' };
      return;
    }
    let isCurrent = true;
    progress = 0;
    const cancel = timing.after(DELAY_MS, async () => {
      try {
        const isOwn = options.gridKey === ownKey;
        const formerKeys = isOwn ? await http.formerKeys().catch(() => undefined) : undefined;
        if (!isCurrent) return;
        const found = await verifier.verifyFiles(chosen, { ...options, formerKeys }, (done) => void (isCurrent && progress !== null && (progress = done)));
        const unchecked = formerKeys === undefined && found.valid > 0 && !found.hasCompletion ? ['revoked device keys were not checked'] : [];
        check = { ...found, warnings: [...found.warnings, ...unchecked] };
        hasCompletion = found.hasCompletion;
      } catch {
        problem = { code: 'INTERNAL', message: 'The receipts could not be checked in this browser.', fix: 'Reload this page, or use `corpgrid verify`.' };
      }
      progress = null;
    });
    return () => {
      isCurrent = false;
      cancel();
      verifier.close();
    };
  });

  function choose(chosen: Iterable<File>): void {
    files = [...chosen];
    text = '';
    hasCompletion = false;
    isOver = false;
  }
  const hasFiles = (event: DragEvent): boolean => event.dataTransfer?.types.includes('Files') === true;
  function ondragover(event: DragEvent): void {
    if (!hasFiles(event)) return;
    event.preventDefault();
    isOver = true;
  }
  function ondrop(event: DragEvent): void {
    if (!hasFiles(event)) return;
    event.preventDefault();
    choose(event.dataTransfer?.files ?? []);
  }
  function onpaste({ target, clipboardData }: ClipboardEvent): void {
    if (clipboardData === null || (target instanceof Element && target.matches('textarea, input:not([type=file])'))) return;
    choose(clipboardData.files.length > 0 ? clipboardData.files : [new File([clipboardData.getData('text')], 'The pasted text')]);
  }
  function onchange({ currentTarget }: { currentTarget: HTMLInputElement }): void {
    choose(currentTarget.files ?? []);
    // Otherwise choosing the same file after editing it raises no event.
    currentTarget.value = '';
  }
  function trustKey(): void {
    pinned.trust(ownKey);
    hasKeyChanged = false;
  }
</script>

<svelte:window {ondragover} {ondrop} {onpaste} ondragleave={() => (isOver = false)} />

<Section title="Verify a receipt" hint="in this browser; the files are not uploaded">
  <div class="columns">
    <div>
      <label class={['drop', { isOver }]}>
        <input class="hidden" type="file" multiple aria-label="Receipt files" {onchange} />
        <b>Drop or paste receipts, or choose files</b>
        <span class="secondary">{files.length > 0 ? files.slice(0, 3).map(({ name }) => name).join(', ') + (files.length > 3 ? ', …' : '') : 'receipts.json of a job, or the receipt of a shard or a completion'}</span>
      </label>
      {#if hasCompletion}<TextField label="Text of the completion" hint="The receipt has only its hash. Paste the text to compare them." rows={3} bind:value={text} />{/if}
      <details>
        <summary class="secondary">Receipts of another grid</summary>
        <Field label="Expected grid key" hint="Empty: the key of this grid, {ownKey.slice(0, 16)}…">
          {#snippet children(control)}<input class="mono" type="text" autocomplete="off" spellcheck="false" {...control} bind:value={otherKey} />{/snippet}
        </Field>
      </details>
    </div>
    <div>
      {#if hasKeyChanged}
        <Notice tone="bad" role="alert">
          <p><b>The signing key of this grid has changed since this browser first saw it.</b></p>
          <p>Trust the key <code>{ownKey.slice(0, 16)}</code> only if the grid was reinstalled.</p>
          <p><Button onclick={trustKey}>Trust this key from now on</Button></p>
        </Notice>
      {/if}
      {#if problem}<Problem {problem} />{/if}
      {#if progress !== null}
        <Notice tone="note"><p>Verifying{progress === 0 ? '' : `: ${counted(progress, 'receipt')} done`} …</p></Notice>
        <p><Button onclick={() => choose([])}>Cancel</Button></p>
      {:else if check}
        <ReceiptVerdict {check} />
      {/if}
      <p class="quiet">For a proof that includes the output files and does not rely on the coordinator, run <code>corpgrid verify FOLDER --grid-key KEY</code>.</p>
    </div>
  </div>
</Section>

<style>
  .columns,
  .columns > div {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--sp-3) var(--sp-6);
    align-content: start;
  }
  .drop {
    position: relative;
    display: grid;
    gap: var(--sp-1);
    padding: var(--sp-5) var(--sp-4);
    background: var(--sunken);
    border: 1px dashed var(--line-strong);
    border-radius: var(--r-2);
    text-align: center;
    cursor: pointer;
  }
  .drop:hover,
  .isOver {
    border-color: var(--verdigris);
  }
  .drop:has(:focus-visible) {
    outline: 2px solid var(--verdigris);
    outline-offset: 2px;
  }
  summary {
    width: max-content;
    padding: 3px 0;
  }
  @media (min-width: 980px) {
    .columns {
      grid-template-columns: 440px minmax(0, 1fr);
    }
  }
</style>
