// Tells a page when its reader comes back from another tab or program, where lists may have changed.

// Calls `refresh` once for each return, and never twice at a time. If it fails, the page keeps what it has.
// Returns the function that does so, for further occasions.
export const refreshOnReturn = (refresh) => {
  let isRunning = false;
  const run = async () => {
    if (document.hidden || isRunning) return;
    isRunning = true;
    await refresh().catch(() => {});
    isRunning = false;
  };
  addEventListener("focus", run);
  document.addEventListener("visibilitychange", run);
  return run;
};
