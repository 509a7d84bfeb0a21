<script lang="ts">
  import type { Snippet } from 'svelte';

  /** A native modal dialog: it traps the focus, and Escape closes it. */
  interface Props {
    title: string;
    wide?: boolean;
    /** Whether a click beside the dialog closes it. */
    dismissible?: boolean;
    onclose?: () => void;
    children: Snippet<[close: () => void]>;
  }
  const { title, wide = false, dismissible = true, onclose, children }: Props = $props();
  const id = $props.id();
  let dialog: HTMLDialogElement;

  export function open(): void {
    dialog.showModal();
  }
  export function toggle(): void {
    if (dialog.open) dialog.close();
    else dialog.showModal();
  }
  export function isOpen(): boolean {
    return dialog.open;
  }
  const close = (): void => dialog?.close();
</script>

<dialog class={['raised', { large: wide }]} bind:this={dialog} aria-labelledby={id} {onclose} onclick={(event) => dismissible && event.target === dialog && close()}>
  <div class="stack">
    <h2 {id}>{title}</h2>
    {@render children(close)}
  </div>
</dialog>

<style>
  dialog {
    margin: auto;
    padding: 0;
    width: min(460px, calc(100vw - 32px));
  }
  .large {
    width: min(760px, calc(100vw - 32px));
  }
  div {
    padding: var(--sp-5);
  }
  h2 {
    font-size: var(--fs-3);
  }
</style>
