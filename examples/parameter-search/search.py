"""Searches the parameters of a classifier of handwritten digits. Each fit runs on the grid."""

import joblib
from sklearn.datasets import load_digits
from sklearn.model_selection import GridSearchCV
from sklearn.svm import SVC

import corpgrid.joblib  # noqa: F401 (registers the backend)

x, y = load_digits(return_X_y=True)
search = GridSearchCV(SVC(), {"C": [0.1, 1, 10, 100], "gamma": [1e-4, 3e-4, 1e-3, 3e-3]}, n_jobs=-1)

with joblib.parallel_config(backend="corpgrid"):
    search.fit(x, y)

print(f"best of {len(search.cv_results_['params'])} candidates: {search.best_params_}, accuracy {search.best_score_:.3f}")
