(function () {
  var about = document.getElementById('about');
  function show(event) {
    var group = event.target.closest && event.target.closest('g[tabindex]');
    if (!group) return;
    var title = group.querySelector('title');
    if (title) about.textContent = title.textContent;
  }
  ['click', 'focusin', 'pointerover'].forEach(function (kind) {
    document.addEventListener(kind, show);
  });
})();
